using System.Text;

namespace ShardForge.Cli.Input;

/// <summary>A user's text file, for <c>sql --file</c> and <c>import</c>. It can be read repeatedly, so a pipe is copied first.</summary>
/// <remarks>
/// Nothing is guessed. A byte order mark names the encoding, or else <c>--encoding</c>, or else a script's <c>SET client_encoding</c>, and
/// any other file is UTF-8. Invalid bytes throw a <see cref="DecoderFallbackException"/>, which <see cref="Explain"/> turns into a message.
/// </remarks>
internal sealed class InputText : IDisposable
{
    private const int BufferBytes = 64 * 1024, HeadBytes = 4_096;

    private const string Rule = "A file must be UTF-8, begin with a byte order mark, or have its encoding named with --encoding, such as "
        + "windows-1252 (western Europe), windows-1250 (central Europe), windows-1251 (Cyrillic), shift_jis, gbk or utf-16.";

    private readonly Stream _file;
    private readonly int _markBytes;

    private InputText(Stream file, Encoding? given, bool isScript)
    {
        _file = file;
        byte[] head = new byte[HeadBytes];
        file.Position = 0;
        head = head[..file.ReadAtLeast(head, head.Length, throwOnEndOfStream: false)];
        if (DescribeBinary(head) is { } binary)
            throw new InvalidDataException($"The file is no text: it is {binary}.");
        using StreamReader marked = new(new MemoryStream(head), Encoding.Latin1, detectEncodingFromByteOrderMarks: true);
        string start = marked.ReadToEnd();
        _markBytes = marked.CurrentEncoding.Preamble.Length;
        Encoding? named = _markBytes > 0 ? TextEncoding.Find(marked.CurrentEncoding.WebName) : given;
        Encoding = named ?? (isScript ? TextEncoding.FindDeclared(start) : null) ?? TextEncoding.Utf8;
        IsNamed = named is not null;
        if (!IsNamed && start.IndexOf('\0', StringComparison.Ordinal) is >= 0 and int zero)
            throw new InvalidDataException($"Line {start.AsSpan(0, zero).Count('\n') + 1} has a zero byte. {Rule}");
    }

    public Encoding Encoding { get; }

    /// <summary>Whether a byte order mark or <c>--encoding</c> has named the encoding, which overrides what a script says.</summary>
    public bool IsNamed { get; }

    /// <param name="path">The file, or <c>-</c> for standard input.</param>
    /// <param name="input">Standard input.</param>
    /// <param name="encoding">The value of <c>--encoding</c>, or null.</param>
    /// <param name="isScript">Whether the file is a SQL script.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="InvalidDataException">The file is not text.</exception>
    public static async Task<InputText> OpenAsync(
        string path, Stream input, string? encoding, bool isScript, CancellationToken cancellationToken)
    {
        Encoding? given = encoding is null ? null : TextEncoding.Find(encoding);
        Stream file = path == "-" ? await SpoolAsync(input, cancellationToken) : await OpenFileAsync(path, cancellationToken);
        try
        {
            return new InputText(file, given, isScript);
        }
        catch
        {
            await file.DisposeAsync();
            throw;
        }
    }

    /// <summary>Returns a reader from the start of the file. Only one reader may be in use at a time.</summary>
    public TextReader Read() => Read(Encoding);

    /// <summary>Returns the content from the start as a UTF-8 stream.</summary>
    public Stream ReadUtf8()
    {
        _file.Position = _markBytes;
        return Encoding.CreateTranscodingStream(_file, Encoding, Encoding.UTF8, leaveOpen: true);
    }

    /// <summary>Returns the error for the user, with the line of the first invalid bytes.</summary>
    public InvalidDataException Explain(DecoderFallbackException error)
    {
        using TextReader reader = Read(TextEncoding.Marking(Encoding));
        int line = 1;
        while (reader.ReadLine() is { } text && !text.Contains(TextEncoding.Invalid, StringComparison.Ordinal))
            line++;
        return new InvalidDataException($"Line {line} is not valid {Encoding.WebName.ToUpperInvariant()}"
            + (_markBytes > 0 ? ", although the file's byte order mark says so: the file is cut off or corrupt." : $". {Rule}"), error);
    }

    public void Dispose() => _file.Dispose();

    private static string? DescribeBinary(ReadOnlySpan<byte> start) => start switch
    {
        [0x1F, 0x8B, ..] => "compressed with gzip. Unpack it, or give it through a pipe from zcat",
        [0x28, 0xB5, 0x2F, 0xFD, ..] or [0xFD, 0x37, 0x7A, 0x58, ..] or [0x42, 0x5A, 0x68, _, 0x31, 0x41, ..] => "compressed. Unpack it",
        [0x50, 0x4B, 3, 4, ..] or [0xD0, 0xCF, 0x11, 0xE0, ..] => "a ZIP archive or an Excel workbook. Unpack it, or save it as CSV",
        _ when start.StartsWith("PGDMP"u8) || start.StartsWith("toc.dat\0"u8) =>
            "an archive of pg_dump. 'pg_restore --file -' writes it as plain SQL",
        _ => null,
    };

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
        FileStream file = CreateSpool();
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

    private static FileStream CreateSpool()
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
            throw new IOException($"A pipe cannot be copied to {Path.GetTempPath()}. Set TMPDIR to a writable directory.", error);
        }
    }

    private StreamReader Read(Encoding encoding)
    {
        _file.Position = _markBytes;
        return new StreamReader(_file, encoding, detectEncodingFromByteOrderMarks: false, leaveOpen: true);
    }
}
