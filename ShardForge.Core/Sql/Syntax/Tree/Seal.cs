namespace ShardForge.Sql.Syntax.Tree;

/// <summary>The ids of the only routines, operators, casts and extensions that a stored text sees, besides the built-in ones.</summary>
/// <remarks>
/// It is a comment after the last token, as in <c>a + b /*sees 16401 16407 */</c>, so it goes wherever the text is copied. No user can
/// write one, because a definition is stored only up to its last token.
/// </remarks>
internal sealed record Seal(string Suffix)
{
    private const string Start = " /*sees ", End = "*/";

    /// <summary>That of a text which sees everything.</summary>
    public static Seal None { get; } = new("");

    public bool IsNone => Suffix.Length == 0;

    public static Seal Of(IEnumerable<uint> oids) =>
        new(Start + string.Concat(oids.Distinct().Order().Select(static oid => FormattableString.Invariant($"{oid} "))) + End);

    public static Seal Read(string text) => text.EndsWith(End, StringComparison.Ordinal)
        && text.LastIndexOf(Start, StringComparison.Ordinal) is >= 0 and int at ? new(text[at..]) : None;

    public static string Remove(string text) => text[..^Read(text).Suffix.Length];

    public bool Sees(uint oid) => IsNone || Suffix.Contains(FormattableString.Invariant($" {oid} "), StringComparison.Ordinal);
}
