using System.Buffers;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// An index range bound from a pattern's fixed prefix. For <c>like 'ab%'</c> the start is <c>'ab'</c> and the exclusive end is <c>'ac'</c>.
/// The result is NULL if the pattern has no fixed prefix.
/// </summary>
/// <remarks><paramref name="symbol"/> is the pattern operator; see <see cref="IsMatch"/>.</remarks>
internal sealed class PatternBound(string symbol, BoundExpression pattern, bool isEnd) : BoundExpression(SqlTypes.Text)
{
    private static readonly SearchValues<char> s_special = SearchValues.Create(@"\.[()^$+*?{");

    protected override IReadOnlyList<BoundExpression> Children { get; } = [pattern];

    private (string Symbol, bool IsEnd) Kind => (symbol, isEnd);

    public static bool IsMatch(string symbol) => symbol is "~~" or "~" or "^@" or "starts_with";

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        SqlValue value = Operands[0].Evaluate(row, run);
        ReadOnlySpan<char> prefix = value.IsNull ? "" : PrefixOf(value.Text);

        // The end bound increments the last character, so that character's successor must not be a surrogate.
        prefix = prefix[..(prefix.LastIndexOfAnyInRange('\u0001', '\uD7FE') + 1)];
        return prefix.IsEmpty ? SqlValue.Null : SqlValue.From(isEnd ? $"{prefix[..^1]}{(char)(prefix[^1] + 1)}" : prefix.ToString());
    }

    private ReadOnlySpan<char> PrefixOf(ReadOnlySpan<char> text) => symbol switch
    {
        "~~" => text.IndexOfAny('%', '_', '\\') is >= 0 and int end ? text[..end] : text,
        "~" => text is ['^', .. var rest] && !rest.Contains('|') && !rest.Contains("(?", StringComparison.Ordinal) ? PlainStart(rest) : "",
        _ => text,
    };

    // Returns the literal prefix of a regular expression. A character before *, ? or { is optional, so it is left out.
    private static ReadOnlySpan<char> PlainStart(ReadOnlySpan<char> expression) => expression.IndexOfAny(s_special) switch
    {
        < 0 => expression,
        var end => expression[..(expression[end] is '*' or '?' or '{' ? Math.Max(end - 1, 0) : end)],
    };

    protected override bool HasSameData(BoundExpression other) => ((PatternBound)other).Kind == Kind;
}
