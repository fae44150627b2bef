using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The comparison operators <c>= &lt;&gt; &lt; &lt;= &gt; &gt;=</c> for all pairs of types that support them.</summary>
internal static class ComparisonFunctions
{
    public static void AddTo(FunctionCatalog table)
    {
        SqlType[] ordered =
        [
            SqlTypes.Boolean, SqlTypes.Bytea, SqlTypes.InternalChar, SqlTypes.Name, SqlTypes.Text, SqlTypes.Char, SqlTypes.Oid,
                SqlTypes.Numeric, SqlTypes.Uuid,
            SqlTypes.Date, SqlTypes.Time, SqlTypes.TimeTz, SqlTypes.Timestamp, SqlTypes.TimestampTz, SqlTypes.Interval, SqlTypes.Jsonb,
            SqlTypes.Bit, SqlTypes.VarBit, SqlTypes.Inet, SqlTypes.Xid8, SqlTypes.Tid, SqlTypes.Money, SqlTypes.MacAddress,
            SqlTypes.Lsn, SqlTypes.OidVector,
        ];
        foreach (SqlType type in ordered)
            AddOrdered(table, type);

        SqlType[] integers = [SqlTypes.Int2, SqlTypes.Int4, SqlTypes.Int8];
        foreach (SqlType left in integers)
        {
            foreach (SqlType right in integers)
                AddWholeNumbers(table, left, right);
        }

        AddPairs(table, [SqlTypes.Float4, SqlTypes.Float8], static (left, right, _) => FloatFormat.Compare(left.Float, right.Float));
        Add(table, SqlTypes.Name, SqlTypes.Text, static (left, right, _) => Texts.Compare(left.Text, right.Text));
        Add(table, SqlTypes.Text, SqlTypes.Name, static (left, right, _) => Texts.Compare(left.Text, right.Text));
        foreach ((SqlType left, SqlType right) in new[] { (SqlTypes.Xid, SqlTypes.Xid), (SqlTypes.Xid, SqlTypes.Int4) })
        {
            table.AddOperator($"=({left.Name}, {right.Name}) bool", static (arguments, _) =>
                SqlValue.From((uint)arguments[0].Integer == (uint)arguments[1].Integer));
            table.AddOperator($"<>({left.Name}, {right.Name}) bool", static (arguments, _) =>
                SqlValue.From((uint)arguments[0].Integer != (uint)arguments[1].Integer));
        }

        table.AddOperator("=(cid, cid) bool", static (arguments, _) => SqlValue.From(arguments[0].Integer == arguments[1].Integer));
        foreach ((string symbol, Orders holds) in s_symbols[2..])
            table.AddOperator($"~{symbol}~(text, text) bool",
                (arguments, _) => Test(holds, Texts.Compare(arguments[0].Text, arguments[1].Text)));
        table.AddOperator("*=(record, record) bool",
            static (arguments, _) => SqlValue.From(RecordFormat.HaveSameImage(arguments[0].Record, arguments[1].Record)));
        table.AddOperator("*<>(record, record) bool",
            static (arguments, _) => SqlValue.From(!RecordFormat.HaveSameImage(arguments[0].Record, arguments[1].Record)));
        AddTimes(table);
        AddPolymorphic(table);
    }

    /// <summary>
    /// Registers the cross-type comparisons. A date means the start of its day, and a value without a time zone is in the session's zone.
    /// </summary>
    private static void AddTimes(FunctionCatalog table)
    {
        AddBoth(table, SqlTypes.Date, SqlTypes.Timestamp,
            static (left, right, _) =>
                IsBeyondTimestamps(left) ? OrderOfFarDate(right) : Casts.ToTimestamp(left.Integer).CompareTo(right.Integer),
            Volatility.Immutable);
        AddBoth(table, SqlTypes.Date, SqlTypes.TimestampTz, static (left, right, context) =>
            IsBeyondTimestamps(left)
                ? OrderOfFarDate(right) : context.TimeZone.ToUtc(Casts.ToTimestamp(left.Integer)).CompareTo(right.Integer),
            Volatility.Stable);
        AddBoth(table, SqlTypes.Timestamp, SqlTypes.TimestampTz, static (left, right, context) =>
            context.TimeZone.ToUtc(left.Integer).CompareTo(right.Integer), Volatility.Stable);

        static bool IsBeyondTimestamps(SqlValue date) =>
            Calendar.IsFiniteDate(date.Integer) && date.Integer >= Calendar.TimestampEnd / Calendar.MicrosecondsPerDay;

        static int OrderOfFarDate(SqlValue timestamp) => timestamp.Integer == Calendar.Infinity ? -1 : 1;
    }

    private static void AddPolymorphic(FunctionCatalog table)
    {
        foreach ((string symbol, Orders holds) in s_symbols)
        {
            foreach (string type in new[] { "anyarray", "anyenum", "record", "anymultirange" })
            {
                table.AddBoundOperator($"{symbol}({type}, {type}) bool", types =>
                {
                    TypeFormat format = types[0].Format;
                    return (arguments, _) => Test(holds, format.Compare(arguments[0], arguments[1]));
                });
            }
        }
    }

    [Flags]
    private enum Orders
    {
        None = 0,
        Less = 1,
        Equal = 2,
        Greater = 4,
    }

    private delegate int Comparison(SqlValue left, SqlValue right, EvaluationContext context);

    private static readonly (string Symbol, Orders Holds)[] s_symbols =
    [
        ("=", Orders.Equal), ("<>", Orders.Less | Orders.Greater),
        ("<", Orders.Less), ("<=", Orders.Less | Orders.Equal),
        (">", Orders.Greater), (">=", Orders.Greater | Orders.Equal),
    ];

    // Branch-free, because the outcome of a comparison is hard for the CPU to predict.
    private static SqlValue Test(Orders holds, int order) => SqlValue.From((((int)holds >> (Math.Sign(order) + 1)) & 1) != 0);

    // Integer comparisons are the most common conditions, so they compare inline without a second delegate call.
    private static void AddWholeNumbers(FunctionCatalog table, SqlType left, SqlType right)
    {
        foreach ((string symbol, Orders holds) in s_symbols)
        {
            table.AddOperator($"{symbol}({left.Name}, {right.Name}) bool", (arguments, _) =>
                Test(holds, (arguments[0].Integer > arguments[1].Integer ? 1 : 0) - (arguments[0].Integer < arguments[1].Integer ? 1 : 0)));
        }
    }

    public static void AddOrdered(FunctionCatalog table, SqlType type)
    {
        TypeFormat format = type.Format;
        foreach ((string symbol, Orders holds) in s_symbols)
        {
            table.AddOperator($"{symbol}({type.Name}, {type.Name}) bool",
                (arguments, _) => Test(holds, format.Compare(arguments[0], arguments[1])));
        }
    }

    public static FunctionBody Bind(string symbol, TypeFormat format)
    {
        Orders holds = Array.Find(s_symbols, each => each.Symbol == symbol).Holds;
        return (arguments, _) => Test(holds, format.Compare(arguments[0], arguments[1]));
    }

    /// <summary>Registers the comparisons of a type, and also their functions, such as <c>ltree_eq</c> and <c>ltree_cmp</c>.</summary>
    public static void AddWithFunctions(FunctionCatalog table, SqlType type)
    {
        TypeFormat format = type.Format;
        foreach ((string symbol, string name) in s_symbols.Select(static each => each.Symbol).Zip(["eq", "ne", "lt", "le", "gt", "ge"]))
            table.AddWithOperator(symbol, $"{type.Name}_{name}({type.Name}, {type.Name}) bool", Bind(symbol, format));
        table.Add($"{type.Name}_cmp({type.Name}, {type.Name}) int4",
            (arguments, _) => Cell.Number(Math.Sign(format.Compare(arguments[0], arguments[1]))));
    }

    private static void AddPairs(FunctionCatalog table, SqlType[] types, Comparison compare)
    {
        foreach (SqlType left in types)
        {
            foreach (SqlType right in types)
                Add(table, left, right, compare);
        }
    }

    private static void AddBoth(FunctionCatalog table, SqlType left, SqlType right, Comparison compare, Volatility volatility)
    {
        Add(table, left, right, compare, volatility);
        Add(table, right, left, (first, second, context) => -compare(second, first, context), volatility);
    }

    private static void Add(
        FunctionCatalog table, SqlType left, SqlType right, Comparison compare, Volatility volatility = Volatility.Immutable)
    {
        foreach ((string symbol, Orders holds) in s_symbols)
            table.AddOperator($"{symbol}({left.Name}, {right.Name}) bool",
                (arguments, context) => Test(holds, compare(arguments[0], arguments[1], context)), volatility);
    }
}
