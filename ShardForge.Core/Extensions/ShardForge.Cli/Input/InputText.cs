using System.Text;

namespace ShardForge.Cli.Input;

/// <summary>A user's text file, for <c>sql --file</c> and <c>import</c>. It can be read repeatedly.</summary>
/// <remarks>
/// The whole file is validated against its encoding first, so no character is silently replaced. A pipe is copied to a temporary file.
/// </remarks>
internal sealed class InputText : IDisposable
{
    private const int BufferBytes = 64 * 1024;

    private readonly Stream _file;
    private readonly int _markBytes;

    private InputText(Stream file, FoundEncoding found) =>
        (_file, Encoding, _markBytes, Note) = (file, found.Encoding, found.MarkBytes, found.Note);

    public Encoding Encoding { get; }

    /// <summary>A message about the encoding that was assumed, or null.</summary>
    public string? Note { get; }

    /// <param name="path">The file, or <c>-</c> for standard input.</param>
    /// <param name="input">Standard input.</param>
    /// <param name="encoding">The name of its encoding, or null to detect it.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="InvalidDataException">The file is not text, or its encoding is unclear.</exception>
    public static async Task<InputText> OpenAsync(string path, Stream input, string? encoding, CancellationToken cancellationToken)
    {
        Encoding? given = encoding is null ? null : TextEncoding.Find(encoding);
        Stream file = path == "-" ? await SpoolAsync(input, cancellationToken) : await OpenFileAsync(path, cancellationToken);
        try
        {
            InputText text = new(file, TextEncoding.Detect(file, given));
            text.Validate();
            return text;
        }
        catch
        {
            await file.DisposeAsync();
            throw;
        }
    }

    /// <summary>Returns a reader from the start of the file. Only one reader may be in use at a time.</summary>
    public TextReader Read()
    {
        _file.Position = _markBytes;
        return new StreamReader(_file, Encoding, detectEncodingFromByteOrderMarks: false, leaveOpen: true);
    }

    /// <summary>Returns the content from the start as a UTF-8 stream.</summary>
    public Stream ReadUtf8()
    {
        _file.Position = _markBytes;
        return Encoding is UTF8Encoding ? _file : Encoding.CreateTranscodingStream(_file, Encoding, Encoding.UTF8, leaveOpen: true);
    }

    public void Dispose() => _file.Dispose();

    private static async Task<Stream> OpenFileAsync(string path, CancellationToken cancellationToken)
    {
        if (path.Length == 0 || Directory.Exists(path))
            throw new IOException($"'{path}' is {(path.Length == 0 ? "no file name" : "a directory, not a file")}.");
        FileStream file = new(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite, BufferBytes);
        if (file.CanSeek)
            return file;
        await using (file)
            return await SpoolAsync(file, cancellationToken);
    }

    private static async Task<Stream> SpoolAsync(Stream pipe, CancellationToken cancellationToken)
    {
        Stream file = CreateSpool();
        try
        {
            await pipe.CopyToAsync(file, cancellationToken).WaitAsync(cancellationToken);
            return file;
        }
        catch
        {
            await file.DisposeAsync();
            throw;
        }
    }

    private static Stream CreateSpool()
    {
        try
        {
            // The file is deleted while it is open, so that a killed process leaves no copy of the data.
            string path = Path.GetTempFileName();
            FileStream file = new(path, FileMode.Open, FileAccess.ReadWrite, FileShare.Delete, BufferBytes);
            File.Delete(path);
            return file;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // A container may have no writable temporary directory.
            return new MemoryStream();
        }
    }

    private void Validate()
    {
        try
        {
            using TextReader reader = Read();
            char[] buffer = new char[BufferBytes];
            while (reader.Read(buffer) > 0)
            {
                // The decoder throws for invalid bytes, so reading the file is enough to validate it.
            }
        }
        catch (DecoderFallbackException error)
        {
            throw new InvalidDataException($"Line {FindInvalidLine()} is not valid {Encoding.WebName.ToUpperInvariant()}: the file is "
                + "cut off or corrupt, or has another encoding (--encoding).", error);
        }
    }

    private int FindInvalidLine()
    {
        // This Unicode noncharacter does not occur in real text.
        const string Invalid = "\uFDD0";
        Encoding marking = (Encoding)Encoding.Clone();
        marking.DecoderFallback = new DecoderReplacementFallback(Invalid);
        _file.Position = _markBytes;
        using StreamReader reader = new(_file, marking, detectEncodingFromByteOrderMarks: false, leaveOpen: true);
        int line = 1;
        while (reader.ReadLine() is { } text && !text.Contains(Invalid, StringComparison.Ordinal))
            line++;
        return line;
    }
}
