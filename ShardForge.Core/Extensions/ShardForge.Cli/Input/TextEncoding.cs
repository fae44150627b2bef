using System.CommandLine;
using System.Globalization;
using System.Text;
using System.Text.RegularExpressions;

namespace ShardForge.Cli.Input;

/// <summary>Detects the encoding of a user's file. The first matching rule applies.</summary>
/// <remarks><code>
/// a byte order mark                        the encoding that it names: UTF-8, UTF-16 or UTF-32
/// every second byte at the start is 0      UTF-16 without a mark
/// the whole file is valid UTF-8            UTF-8
/// SET client_encoding near the start       that encoding, as in a dump of a LATIN1 database
/// isolated non-ASCII bytes                 Windows-1252, Excel's CSV encoding in western locales; the user is told
/// anything else                            an error, because other alphabets would silently become nonsense in Windows-1252
/// </code></remarks>
internal static partial class TextEncoding
{
    private const int SampleBytes = 4096;

    /// <summary>A run of this many non-ASCII letters is rare in western words, but common in other alphabets.</summary>
    private const int ForeignRun = 4;

    private static ReadOnlySpan<byte> UnusedBytes => [0x81, 0x8D, 0x8F, 0x90, 0x9D];

    public static Option<string?> CreateOption() =>
        new("--encoding") { Description = "The file's encoding, if it is not detected, e.g. windows-1251 or gbk.", HelpName = "name" };

    /// <exception cref="UsageException">The encoding is unknown.</exception>
    public static Encoding Find(string name) => TryFind(name) ?? throw new UsageException(
        $"'{name}' is not a known encoding. Write utf-8, utf-16, windows-1252, iso-8859-2 or the like.");

    /// <summary>Returns the encoding named by a line such as <c>SET client_encoding = 'LATIN1'</c>, or null if there is none.</summary>
    public static Encoding? FindDeclared(string text) =>
        Declaration().Match(text) is { Success: true } declared ? TryFind(declared.Groups["name"].Value) : null;

    /// <param name="file">The file.</param>
    /// <param name="given">The encoding that the user has named, or null. A byte order mark overrides it.</param>
    /// <exception cref="InvalidDataException">The file is not text, or its encoding is unclear.</exception>
    public static FoundEncoding Detect(Stream file, Encoding? given)
    {
        byte[] sample = Sample(file);
        if (DescribeBinary(sample) is { } binary)
            throw new InvalidDataException($"The file is no text: it is {binary}.");
        if (FindMarked(sample) is { } marked)
        {
            bool agrees = given is null || given.CodePage == marked.CodePage;
            string? note = agrees ? null : $"The file is read as {marked.WebName}, as its byte order mark says.";
            return new(marked, note, marked.Preamble.Length);
        }

        if (given is not null)
            return new(given);
        int evenZeros = 0, oddZeros = 0;
        for (int i = 0; i < sample.Length; i++)
        {
            if (sample[i] == 0 && i % 2 == 0)
                evenZeros++;
            else if (sample[i] == 0)
                oddZeros++;
        }

        if (Math.Max(evenZeros, oddZeros) > sample.Length / 4)
            return new(new UnicodeEncoding(bigEndian: evenZeros > oddZeros, byteOrderMark: false, throwOnInvalidBytes: true));
        return DetectByLetters(file, FindDeclared(Encoding.Latin1.GetString(sample)));
    }

    // PostgreSQL's encoding names are accepted too.
    private static Encoding? TryFind(string name)
    {
        Encoding.RegisterProvider(CodePagesEncodingProvider.Instance);
        string known = name.ToUpperInvariant() switch
        {
            "UTF8" or "UNICODE" => "utf-8",
            "LATIN7" => "iso-8859-13",
            "LATIN9" => "iso-8859-15",
            "WIN866" => "cp866",
            "KOI8R" => "koi8-r",
            "KOI8U" => "koi8-u",
            "SJIS" => "shift_jis",
            ['W', 'I', 'N', >= '0' and <= '9', ..] => $"windows-{name[3..]}",
            ['I', 'S', 'O', '_', ..] or ['E', 'U', 'C', '_', ..] => name.Replace('_', '-'),
            _ => name,
        };
        try
        {
            return Encoding.GetEncoding(known, EncoderFallback.ExceptionFallback, DecoderFallback.ExceptionFallback);
        }
        catch (Exception error) when (error is ArgumentException or NotSupportedException)
        {
            return null;
        }
    }

    private static string? DescribeBinary(ReadOnlySpan<byte> start) => start switch
    {
        [0x1F, 0x8B, ..] => "compressed with gzip. Unpack it, or give it through a pipe from zcat",
        [0x28, 0xB5, 0x2F, 0xFD, ..] or [0xFD, 0x37, 0x7A, 0x58, ..] or [0x42, 0x5A, 0x68, _, 0x31, 0x41, ..] => "compressed. Unpack it",
        [0x50, 0x4B, 3, 4, ..] or [0xD0, 0xCF, 0x11, 0xE0, ..] => "a ZIP archive or an Excel workbook. Unpack it, or save it as CSV",
        _ when start.StartsWith("PGDMP"u8) || start.StartsWith("toc.dat\0"u8) =>
            "an archive of pg_dump. 'pg_restore --file -' writes it as plain SQL",
        _ => null,
    };

    [GeneratedRegex(@"(^|[\r\n])SET\s+client_encoding\s*(=|TO)\s*'?(?<name>[\w-]+)", RegexOptions.IgnoreCase | RegexOptions.ExplicitCapture,
        matchTimeoutMilliseconds: 10_000)]
    private static partial Regex Declaration();

    private static Encoding? FindMarked(ReadOnlySpan<byte> start) => start switch
    {
        [0xFF, 0xFE, 0, 0, ..] => new UTF32Encoding(bigEndian: false, byteOrderMark: true, throwOnInvalidCharacters: true),
        [0, 0, 0xFE, 0xFF, ..] => new UTF32Encoding(bigEndian: true, byteOrderMark: true, throwOnInvalidCharacters: true),
        [0xFF, 0xFE, ..] => new UnicodeEncoding(bigEndian: false, byteOrderMark: true, throwOnInvalidBytes: true),
        [0xFE, 0xFF, ..] => new UnicodeEncoding(bigEndian: true, byteOrderMark: true, throwOnInvalidBytes: true),
        [0xEF, 0xBB, 0xBF, ..] => new UTF8Encoding(encoderShouldEmitUTF8Identifier: true, throwOnInvalidBytes: true),
        _ => null,
    };

    private static byte[] Sample(Stream file)
    {
        file.Position = 0;
        byte[] sample = new byte[SampleBytes];
        return sample[..file.ReadAtLeast(sample, sample.Length, throwOnEndOfStream: false)];
    }

    private static FoundEncoding DetectByLetters(Stream file, Encoding? declared)
    {
        int validCount = 0, invalidCount = 0, firstInvalidLine = 0, line = 0;
        bool isForeign = false, hasUtf8Line = false;
        file.Position = 0;

        // Latin-1 maps each byte to one character, and line endings are the same bytes in all candidate encodings.
        using StreamReader reader = new(file, Encoding.Latin1, detectEncodingFromByteOrderMarks: false, leaveOpen: true);
        while (reader.ReadLine() is { } text)
        {
            line++;
            if (Ascii.IsValid(text))
                continue;
            int invalidBefore = invalidCount;
            isForeign |= CountNonAscii(Encoding.Latin1.GetBytes(text), ref validCount, ref invalidCount);
            hasUtf8Line |= invalidCount == invalidBefore;
            if (invalidBefore == 0 && invalidCount > 0)
                firstInvalidLine = line;
        }

        if (invalidCount == 0)
            return new(new UTF8Encoding(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true));
        if (declared is not (null or UTF8Encoding))
            return new(declared);
        string where = string.Create(CultureInfo.InvariantCulture, $"Line {firstInvalidLine} is not UTF-8");
        if (validCount > invalidCount || (hasUtf8Line && !isForeign))
            throw new InvalidDataException($"{where}, and others are: the file is corrupt or mixes encodings. If not, give --encoding.");
        if (isForeign)
            throw new InvalidDataException($"{where}, and it is unclear what else it is. Give --encoding, as windows-1251 or gbk.");
        return new(Find("windows-1252"), $"{where}: the file is read as Windows-1252. Where that is wrong, give --encoding.");
    }

    /// <summary>Counts a line's valid non-ASCII UTF-8 characters, and its invalid bytes.</summary>
    /// <returns>Whether the line is neither UTF-8 nor plausible as Windows-1252.</returns>
    private static bool CountNonAscii(ReadOnlySpan<byte> line, ref int validCount, ref int invalidCount)
    {
        int run = 0, longest = 0;
        bool hasInvalid = false;
        for (int at = 0; at < line.Length;)
        {
            if (line[at] < 0x80)
            {
                run = 0;
                at++;
                continue;
            }

            bool isValid = Rune.DecodeFromUtf8(line[at..], out _, out int bytes) == System.Buffers.OperationStatus.Done;
            if (isValid)
                validCount++;
            else
                invalidCount++;
            hasInvalid |= !isValid;
            bytes = isValid ? bytes : 1;
            run += bytes;
            at += bytes;
            longest = Math.Max(longest, run);
        }

        return hasInvalid && (longest >= ForeignRun || line.ContainsAny(UnusedBytes));
    }
}

/// <summary>The encoding of a file.</summary>
/// <param name="Encoding">The encoding, which throws for invalid bytes.</param>
/// <param name="Note">A message about the assumption that was made, or null.</param>
/// <param name="MarkBytes">The length of the byte order mark that the file begins with.</param>
internal sealed record FoundEncoding(Encoding Encoding, string? Note = null, int MarkBytes = 0);
