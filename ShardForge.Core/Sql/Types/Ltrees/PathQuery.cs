using ShardForge.Sql.Syntax;
using static ShardForge.Sql.Types.Ltrees.LabelPathFormat;

namespace ShardForge.Sql.Types.Ltrees;

/// <summary>An <c>lquery</c> value: a pattern for a whole path, such as <c>top.*{0,2}.sport*@.!football|tennis</c>.</summary>
internal sealed class PathQuery
{
    private const string TypeName = "lquery";

    private readonly List<Item> _items = [];

    /// <summary>One item of the pattern. It has no choices if it is a star, and a null count if none is written.</summary>
    private sealed record Item(List<LabelPattern> Choices, bool IsNegated, (int Low, int High)? Count)
    {
        public (int Low, int High) Limits => Count ?? (Choices.Count == 0 ? (0, LabelsMax) : (1, 1));

        public override string ToString() => (IsNegated ? "!" : "") + (Choices.Count == 0 ? "*" : string.Join('|', Choices)) + Count switch
        {
            null => "",
            (0, LabelsMax) when Choices.Count == 0 => "",
            var (low, high) => low == high ? $"{{{low}}}" : $"{{{(low == 0 ? null : low)},{(high == LabelsMax ? null : high)}}}",
        };
    }

    private PathQuery(string text)
    {
        Size = CheckCount(text).AsSpan().CountAny('.', '|') + 1;
        if (Size > LabelsMax)
            throw new SqlException(SqlState.LimitExceeded, $"an lquery can have at most {LabelsMax} labels and stars");
        int at = 0;
        do
        {
            (List<LabelPattern> choices, bool isNegated) = ([], Accept(text, ref at, '!'));
            for (bool hasMore = isNegated || !Accept(text, ref at, '*'); hasMore; hasMore = Accept(text, ref at, '|'))
                choices.Add(LabelPattern.Read(text, ref at, TypeName));
            _items.Add(new Item(choices, isNegated, Accept(text, ref at, '{') ? ReadCount(text, ref at) : null));
        }
        while (Accept(text, ref at, '.'));
        if (at < text.Length)
            throw SyntaxError(TypeName, at);
    }

    /// <summary>The number of labels and stars.</summary>
    public int Size { get; }

    /// <summary>Matches item by item, and keeps the numbers of labels that the items so far can have taken.</summary>
    public bool Matches(string[] labels)
    {
        bool[] reached = new bool[labels.Length + 1];
        reached[0] = true;
        foreach (Item item in _items)
        {
            bool[] next = new bool[reached.Length];
            for (int start = 0; start < reached.Length; start++)
            {
                Interrupts.Spend(reached[start] ? labels.Length - start : 1);
                for (int end = start; reached[start] && end - start <= item.Limits.High; end++)
                {
                    next[end] |= end - start >= item.Limits.Low;
                    if (end == labels.Length || !Fits(item, labels[end]))
                        break;
                }
            }

            reached = next;
        }

        return reached[^1];

        static bool Fits(Item item, string label) =>
            item.Choices.Count == 0 || item.Choices.Exists(each => each.Matches(label)) != item.IsNegated;
    }

    public override string ToString() => string.Join('.', _items);

    private static (int Low, int High) ReadCount(string text, ref int at)
    {
        int? low = ReadNumber(text, ref at), high = Accept(text, ref at, ',') ? ReadNumber(text, ref at) ?? LabelsMax : low;
        return high >= (low ?? 0) && Accept(text, ref at, '}') ? (low ?? 0, high.Value) : throw SyntaxError(TypeName, at);
    }

    private static int? ReadNumber(string text, ref int at)
    {
        int? number = null;
        for (; at < text.Length && char.IsAsciiDigit(text[at]); at++)
        {
            if ((number = ((number ?? 0) * 10) + text[at] - '0') > LabelsMax)
                throw new SqlException(SqlState.LimitExceeded, $"a count in an lquery exceeds the maximum allowed ({LabelsMax})");
        }

        return number;
    }

    private static bool Accept(string text, ref int at, char symbol)
    {
        bool isNext = at < text.Length && text[at] == symbol;
        at += isNext ? 1 : 0;
        return isNext;
    }

    internal sealed class QueryFormat : LabelFormat
    {
        public override bool HasOrder => false;

        public override SqlValue Parse(string text, EvaluationContext context) => new(0, new PathQuery(text));
    }
}
