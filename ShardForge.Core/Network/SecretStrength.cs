using System.Text.RegularExpressions;

namespace ShardForge.Network;

/// <summary>Recognizes the secrets, passwords and passphrases that a stranger could guess.</summary>
internal static partial class SecretStrength
{
    private const int LengthMin = 16, DistinctCharactersMin = 5;

    /// <summary>What an error says of a password or a passphrase for which <see cref="IsPlaceholder"/> holds.</summary>
    public const string PlaceholderFault = "is a placeholder that nothing has replaced, so anybody could guess it";

    public static bool IsPlaceholder(string? secret) => secret is not null && Placeholder().IsMatch(secret.Trim());

    /// <summary>Returns what is wrong with a cluster's secret, without repeating it, or null if nothing is.</summary>
    public static string? FindWeakness(string secret) => secret.Trim() switch
    {
        "" => "is empty",
        var text when IsPlaceholder(text) => "is a placeholder",
        { Length: < LengthMin } => $"has fewer than {LengthMin} characters",
        var text when text.Distinct().Count() < DistinctCharactersMin => "only repeats a few characters",
        _ => null,
    };

    // A variable that a shell or a template has not replaced, also in quotes, or words that ask the reader to replace them.
    [GeneratedRegex("""
        ^["']?(<.*>|[$\#]?\{.*\}\#?|\$\(.*\)|%\w+%|__\w+__)["']?$
        | ^["']?\$(env:)?([A-Z]+|(?-i:[A-Z][A-Z0-9]*)|([A-Z][A-Z0-9]*)?_\w*)["']?$
        | (change|replace)[-_\ ]?(me|this) | placeholder | random[-_\ ]text | your[-_\ ](cluster[-_\ ])?(secret|password|passphrase)
        """, RegexOptions.IgnoreCase | RegexOptions.CultureInvariant | RegexOptions.IgnorePatternWhitespace | RegexOptions.ExplicitCapture,
        matchTimeoutMilliseconds: Timeout.Infinite)]
    private static partial Regex Placeholder();
}
