using System.Text.RegularExpressions;

namespace ShardForge.Network;

/// <summary>Recognizes the cluster secrets that a stranger could guess.</summary>
internal static partial class SecretStrength
{
    private const int LengthMin = 16, DistinctCharactersMin = 5;

    /// <summary>Returns what is wrong with a secret, without repeating it, or null if nothing is.</summary>
    public static string? FindWeakness(string secret) => secret.Trim() switch
    {
        "" => "is empty",
        var text when Placeholder().IsMatch(text) => "is a placeholder",
        { Length: < LengthMin } => $"has fewer than {LengthMin} characters",
        var text when text.Distinct().Count() < DistinctCharactersMin => "only repeats a few characters",
        _ => null,
    };

    // A variable that a shell or a template has not replaced, also in quotes, or words that ask the reader to replace them.
    [GeneratedRegex("""
        ^["']?(<.*>|[$\#]?\{.*\}\#?|\$\(.*\)|\$(env:)?[A-Z_]+|%[A-Z_]+%|__[A-Z_]+__)["']?$
        | (change|replace)[-_\ ]?(me|this) | placeholder | random[-_\ ]text | your[-_\ ](cluster[-_\ ])?secret
        """, RegexOptions.IgnoreCase | RegexOptions.CultureInvariant | RegexOptions.IgnorePatternWhitespace | RegexOptions.ExplicitCapture,
        matchTimeoutMilliseconds: Timeout.Infinite)]
    private static partial Regex Placeholder();
}
