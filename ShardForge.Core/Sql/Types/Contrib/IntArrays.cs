using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Indexing;
using ShardForge.Sql.Types.Ltrees;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Contrib;

/// <summary>The extension intarray: set operations on integer arrays that have no NULL.</summary>
internal static class IntArrays
{
    public static BuiltInExtension Extension { get; } = new("intarray", "1.5", "functions and operators for arrays of integers", AddTo)
    {
        Types = [BuiltInExtension.DefineType("query_int", 15_030, new QueryFormat())],
        OperatorClasses = OperatorClasses.Of("intarray"),
    };

    private static void AddTo(FunctionCatalog table)
    {
        Add("&&", "_int_overlap", "(int4[], int4[]) bool", static (a, _) => SqlValue.From(Read(a[0]).Intersect(Read(a[1])).Any()));
        Add("@>", "_int_contains", "(int4[], int4[]) bool", static (a, _) => SqlValue.From(!Read(a[1]).Except(Read(a[0])).Any()));
        Add("<@", "_int_contained", "(int4[], int4[]) bool", static (a, _) => SqlValue.From(!Read(a[0]).Except(Read(a[1])).Any()));
        Add("#", "icount", "(int4[]) int4", static (a, _) => SqlValue.From((long)a[0].Array.AsSpan().Length));
        Add("#", "idx", "(int4[], int4) int4", static (a, _) => SqlValue.From(Array.IndexOf(Read(a[0]), a[1].Integer) + 1L));
        Add("+", "intarray_push_elem", "(int4[], int4) int4[]", static (a, _) => Create([.. Read(a[0]), a[1].Integer]));
        Add("+", "intarray_push_array", "(int4[], int4[]) int4[]", static (a, _) => Create([.. Read(a[0]), .. Read(a[1])]));
        Add("-", "intarray_del_elem", "(int4[], int4) int4[]", static (a, _) => Remove(a[0], a[1].Integer));
        Add("-", "intset_subtract", "(int4[], int4[]) int4[]", static (a, _) => Create(Read(a[0]).Except(Read(a[1])).Order()));
        Add("|", "intset_union_elem", "(int4[], int4) int4[]", static (a, _) => Create(Read(a[0]).Union([a[1].Integer]).Order()));
        Add("|", "_int_union", "(int4[], int4[]) int4[]", static (a, _) => Create(Read(a[0]).Union(Read(a[1])).Order()));
        Add("&", "_int_inter", "(int4[], int4[]) int4[]", static (a, _) => Create(Read(a[0]).Intersect(Read(a[1])).Order()));
        Add("@@", "boolop", "(int4[], query_int) bool", static (a, _) => Matches(a[0], a[1]));
        Add("~~", "rboolop", "(query_int, int4[]) bool", static (a, _) => Matches(a[1], a[0]));
        table.Add("intset(int4) int4[]", static (a, _) => Create([a[0].Integer]));
        table.Add("sort(int4[], text?) int4[]", static (a, _) => Sort(a[0], a.Length > 1 ? a[1].Text : "asc"));
        table.Add("sort_asc(int4[]) int4[]", static (a, _) => Sort(a[0], "asc"));
        table.Add("sort_desc(int4[]) int4[]", static (a, _) => Sort(a[0], "desc"));
        table.Add("uniq(int4[]) int4[]", static (a, _) => RemoveRepeats(a[0]));
        table.Add("subarray(int4[], int4, int4?) int4[]", static (a, _) => Slice(a[0], a[1].Integer, a.Length > 2 ? a[2].Integer : 0));

        void Add(string symbol, string name, string signature, FunctionBody body)
        {
            table.AddOperator(symbol + signature, body);
            table.Add(name + signature, body);
        }
    }

    private static SqlValue Matches(SqlValue array, SqlValue query) => SqlValue.From(
        ((LabelQuery)query.Reference!).Matches(Array.ConvertAll(Read(array), static each => each.ToString(CultureInfo.InvariantCulture))));

    private static long[] Read(SqlValue array) => Array.ConvertAll(array.Array.Elements, static each => each.IsNull
        ? throw new SqlException(SqlState.NullNotAllowed, "array must not contain nulls") : each.Integer);

    private static SqlValue Create(IEnumerable<long> numbers)
    {
        SqlValue[] elements = [.. numbers.Select(static each => SqlValue.From(each))];
        SizeLimits.CheckArray(elements.Length);
        return SqlValue.From(SqlArray.Of(SqlTypes.Int4, elements));
    }

    /// <summary>Replaces the elements of an array. It keeps its lower bounds, and its shape if their number is the same.</summary>
    private static SqlValue Refill(SqlValue value, IEnumerable<long> numbers)
    {
        (SqlArray old, SqlArray filled) = (value.Array, Create(numbers).Array);
        int count = filled.Elements.Length;
        return SqlValue.From(count == 0 ? filled : filled with
        {
            Lengths = count == old.Elements.Length ? old.Lengths : [count, .. old.Lengths.Skip(1).Select(static _ => 1)],
            LowerBounds = old.LowerBounds,
        });
    }

    private static SqlValue Remove(SqlValue array, long number) => Refill(array, Read(array).Where(each => each != number));

    private static SqlValue RemoveRepeats(SqlValue array)
    {
        long[] numbers = Read(array);
        return Refill(array, numbers.Where((each, i) => i == 0 || each != numbers[i - 1]));
    }

    private static SqlValue Sort(SqlValue array, string direction) => (Read(array), direction.ToUpperInvariant()) switch
    {
        ({ Length: < 2 }, _) => array,
        (long[] numbers, "ASC") => Refill(array, numbers.Order()),
        (long[] numbers, "DESC") => Refill(array, numbers.OrderDescending()),
        _ => throw new SqlException(SqlState.InvalidParameterValue, "second parameter must be \"ASC\" or \"DESC\""),
    };

    /// <summary>A negative start counts from the end, and a negative length leaves out that many elements at the end.</summary>
    private static SqlValue Slice(SqlValue array, long start, long length)
    {
        long[] numbers = Read(array);
        start = start < 0 ? numbers.Length + start : Math.Max(start - 1, 0);
        long end = length > 0 ? start + length : numbers.Length + length;
        return Create(numbers.Where((_, i) => i >= start && i < end));
    }

    /// <summary>A <c>query_int</c>, such as <c>1 &amp; !2</c>, is an <c>ltxtquery</c> whose labels are integers.</summary>
    private sealed class QueryFormat : LabelFormat
    {
        public override bool HasOrder => false;

        public override SqlValue Parse(string text, EvaluationContext context)
        {
            StringBuilder labels = new();
            foreach (Range part in text.AsSpan().SplitAny("&|!() "))
            {
                labels.Append(text[part] switch
                {
                    "" => "",
                    ['0', _, ..] or ['-', '0', _, ..] => throw SqlException.NotSupported("An octal number in a query_int"),
                    [not '+', ..] word when int.TryParse(word, CultureInfo.InvariantCulture, out int number) =>
                        number.ToString(CultureInfo.InvariantCulture),
                    _ => throw new SqlException(SqlState.SyntaxError, "syntax error in query_int"),
                });
                if (part.End.Value < text.Length)
                    labels.Append(text[part.End]);
            }

            return new LabelQuery.QueryFormat(groupsLeft: true).Parse(labels.ToString(), context);
        }
    }
}
