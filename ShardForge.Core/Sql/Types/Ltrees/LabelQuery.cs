using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Ltrees;

/// <summary>An <c>ltxtquery</c> value: a condition on the labels of a path in any order, such as <c>Europe &amp; !Russia*@</c>.</summary>
/// <remarks>A leaf has a <paramref name="Pattern"/>, and NOT has only a left side.</remarks>
internal sealed record LabelQuery(LabelPattern? Pattern, char Operator = ' ', LabelQuery? Left = null, LabelQuery? Right = null)
{
    private const string TypeName = "ltxtquery";

    // A stored query is parsed again by recursion, which must succeed on any thread.
    private const int SizeMax = 1_000;

    /// <summary>The number of labels and operators.</summary>
    public int Size { get; } = 1 + (Left?.Size ?? 0) + (Right?.Size ?? 0) is <= SizeMax and int size ? size
        : throw new SqlException(SqlState.LimitExceeded, $"an ltxtquery can have at most {SizeMax} labels and operators");

    public bool Matches(string[] labels) => StackGuard.Descend(Operator) switch
    {
        '!' => !Left!.Matches(labels),
        '&' => Left!.Matches(labels) && Right!.Matches(labels),
        '|' => Left!.Matches(labels) || Right!.Matches(labels),
        _ => Array.Exists(labels, Pattern!.Matches),
    };

    public override string ToString() => StackGuard.Descend(Operator) switch
    {
        '!' => Left!.Pattern is null ? $"!( {Left} )" : $"!{Left}",
        '&' or '|' => $"{Left!.AsOperand()} {Operator} {Right!.AsOperand()}",
        _ => Pattern!.ToString(),
    };

    private string AsOperand() => Operator == '|' ? $"( {this} )" : ToString();

    // As in PostgreSQL, a | b | c is a | (b | c) in an ltxtquery, and (a | b) | c in a query_int.
    private static LabelQuery ParseOr(string text, ref int at, bool groupsLeft)
    {
        LabelQuery left = ParseAnd(text, ref at, groupsLeft);
        while (Accept(text, ref at, '|'))
            left = new LabelQuery(null, '|', left, groupsLeft ? ParseAnd(text, ref at, groupsLeft) : ParseOr(text, ref at, groupsLeft));
        return left;
    }

    private static LabelQuery ParseAnd(string text, ref int at, bool groupsLeft)
    {
        LabelQuery left = ParseOperand(text, ref at, groupsLeft);
        while (Accept(text, ref at, '&'))
            left = new LabelQuery(null, '&', left, ParseOperand(text, ref at, groupsLeft));
        return left;
    }

    private static LabelQuery ParseOperand(string text, ref int at, bool groupsLeft)
    {
        StackGuard.Check();
        if (Accept(text, ref at, '!'))
            return new LabelQuery(null, '!', ParseOperand(text, ref at, groupsLeft));
        if (!Accept(text, ref at, '('))
            return new LabelQuery(LabelPattern.Read(text, ref at, TypeName));
        return ParseOr(text, ref at, groupsLeft) is var inner && Accept(text, ref at, ')') ? inner
            : throw LabelPathFormat.SyntaxError(TypeName, at);
    }

    private static bool Accept(string text, ref int at, char symbol)
    {
        while (at < text.Length && Characters.IsSpace(text[at]))
            at++;
        bool isNext = at < text.Length && text[at] == symbol;
        at += isNext ? 1 : 0;
        return isNext;
    }

    internal sealed class QueryFormat(bool groupsLeft = false) : LabelFormat
    {
        public override bool HasOrder => false;

        public override SqlValue Parse(string text, EvaluationContext context)
        {
            int at = 0;
            return ParseOr(text, ref at, groupsLeft) is var query && at == text.Length
                ? new SqlValue(0, query) : throw LabelPathFormat.SyntaxError(TypeName, at);
        }
    }
}
