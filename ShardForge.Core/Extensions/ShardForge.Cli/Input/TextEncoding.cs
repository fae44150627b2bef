using System.CommandLine;
using System.Text;
using System.Text.RegularExpressions;

namespace ShardForge.Cli.Input;

/// <summary>Finds the encoding that a user or a dump has named. It throws for invalid bytes.</summary>
internal static partial class TextEncoding
{
    /// <summary>A Unicode noncharacter, which does not occur in real text.</summary>
    public const string Invalid = "\uFDD0";

    public static Encoding Utf8 { get; } = new UTF8Encoding(encoderShouldEmitUTF8Identifier: true, throwOnInvalidBytes: true);

    public static Option<string?> CreateOption() => new("--encoding")
    {
        Description = "The encoding of a file that is not UTF-8 and has no byte order mark, e.g. windows-1252 or gbk.",
        HelpName = "name",
    };

    /// <exception cref="UsageException">The encoding is unknown.</exception>
    public static Encoding Find(string name) => TryFind(name) ?? throw new UsageException(
        $"'{name}' is not a known encoding. Write utf-8, utf-16, windows-1252, iso-8859-2 or the like.");

    /// <summary>Returns a copy that decodes invalid bytes as <see cref="Invalid"/>, so that their line can be found.</summary>
    public static Encoding Marking(Encoding encoding)
    {
        Encoding marking = (Encoding)encoding.Clone();
        marking.DecoderFallback = new DecoderReplacementFallback(Invalid);
        return marking;
    }

    /// <summary>Returns the encoding named by a line such as <c>SET client_encoding = 'LATIN1'</c>, or null if there is none.</summary>
    public static Encoding? FindDeclared(string text) =>
        Declaration().Match(text) is { Success: true } declared ? TryFind(declared.Groups["name"].Value) : null;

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

    [GeneratedRegex(@"(^|[\r\n])SET\s+client_encoding\s*(=|TO)\s*'?(?<name>[\w-]+)", RegexOptions.IgnoreCase | RegexOptions.ExplicitCapture,
        matchTimeoutMilliseconds: 10_000)]
    private static partial Regex Declaration();
}
