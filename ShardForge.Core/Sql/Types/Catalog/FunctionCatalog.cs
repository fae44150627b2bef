using System.Collections.Concurrent;
using ShardForge.Sql.SystemCatalog.Functions;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Json;

namespace ShardForge.Sql.Types.Catalog;

/// <summary>All functions and operators that are built in, by name. Files in <c>Functions</c> put them in, one field of work
/// each.</summary>
/// <remarks>Which signatures there are decides what an unknown literal becomes, so none of PostgreSQL's may be missing for the types that
/// exist here, and none may be added.</remarks>
internal sealed class FunctionCatalog
{
    private readonly Dictionary<string, List<SqlFunction>> _functions = new(StringComparer.Ordinal);
    private readonly Dictionary<string, List<SqlFunction>> _operators = new(StringComparer.Ordinal);

    private FunctionCatalog()
    {
        ComparisonFunctions.AddTo(this);
        NumberFunctions.AddTo(this);
        MathFunctions.AddTo(this);
        TextFunctions.AddTo(this);
        ByteFunctions.AddTo(this);
        BitStrings.AddTo(this);
        PatternFunctions.AddTo(this);
        TimeFunctions.AddTo(this);
        ArrayFunctions.AddTo(this);
        RangeFunctions.AddTo(this);
        EnumFunctions.AddTo(this);
        NetworkFunctions.AddTo(this);
        JsonFunctions.AddTo(this);
        JsonMakers.AddTo(this);
        JsonRecords.AddTo(this);
        JsonPathFunctions.AddTo(this);
        SetFunctions.AddTo(this);
        AggregateFunctions.AddTo(this);
        ServerFunctions.AddTo(this);

        // Drivers that take a question mark for a parameter call these operators by their functions.
        AddAliases(SqlTypes.Jsonb, ("?", "exists"), ("?|", "exists_any"), ("?&", "exists_all"), ("@>", "contains"), ("<@", "contained"),
            ("||", "concat"), ("-", "delete"), ("#-", "delete_path"));
    }

    public static FunctionCatalog BuiltIn { get; } = new();

    /// <summary>What <see cref="OverloadResolver"/> has found for built-in types, of which there are only so many pairs.</summary>
    public ConcurrentDictionary<(string Symbol, SqlType? Left, SqlType Right), ResolvedFunction> ResolvedOperators { get; } = new();

    public IEnumerable<SqlFunction> AllFunctions => _functions.Values.SelectMany(each => each);

    public IEnumerable<SqlFunction> AllOperators => _operators.Values.SelectMany(each => each);

    public IReadOnlyList<SqlFunction> GetFunctions(string name) => _functions.GetValueOrDefault(name) ?? [];

    /// <summary>Prefix operators have one argument.</summary>
    public IReadOnlyList<SqlFunction> GetOperators(string symbol) => _operators.GetValueOrDefault(symbol) ?? [];

    /// <summary><paramref name="signature"/>: as in the catalog: <c>round(numeric, int4) numeric</c>.</summary>
    public void Add(string signature, FunctionBody body, Volatility volatility = Volatility.Immutable) =>
        Add(_functions, Signature.Parse(signature, _ => body, volatility));

    /// <summary>NULLs are passed on to the function.</summary>
    public void AddNullable(string signature, FunctionBody body, Volatility volatility = Volatility.Immutable) =>
        Add(_functions, Signature.Parse(signature, _ => body, volatility, isStrict: false));

    public void AddBound(
        string signature, Func<IReadOnlyList<SqlType>, FunctionBody> bind, Volatility volatility = Volatility.Immutable,
            bool isStrict = true) =>
        Add(_functions, Signature.Parse(signature, bind, volatility, isStrict));

    /// <summary><paramref name="signature"/>: <c>+(int4, int4) int4</c>.</summary>
    public void AddOperator(string signature, FunctionBody body, Volatility volatility = Volatility.Immutable) =>
        Add(_operators, Signature.Parse(signature, _ => body, volatility));

    public void AddBoundOperator(
        string signature, Func<IReadOnlyList<SqlType>, FunctionBody> bind, Volatility volatility = Volatility.Immutable,
            bool isStrict = true) =>
        Add(_operators, Signature.Parse(signature, bind, volatility, isStrict));

    /// <summary>One value a row; with <paramref name="columns"/> several.</summary>
    public void AddRows(
        string signature, Func<IReadOnlyList<SqlType>, SetFunctionBody> bind, params IReadOnlyList<(string Name, SqlType Type)> columns) =>
        Add(_functions,
            Signature.Parse(signature, new Signature.Work(FunctionKind.Set, null, bind, null, columns), Volatility.Immutable,
                isStrict: true));

    /// <summary>NULLs are passed on to the function.</summary>
    public void AddNullableRows(string signature, SetFunctionBody body) => AddNullableRows(signature, _ => body);

    public void AddNullableRows(string signature, Func<IReadOnlyList<SqlType>, SetFunctionBody> bind) =>
        Add(_functions,
            Signature.Parse(signature, new Signature.Work(FunctionKind.Set, null, bind, null, []), Volatility.Immutable,
                isStrict: false));

    public void AddAggregate(string signature, Func<IReadOnlyList<SqlType>, Func<Accumulator>> bind) =>
        Add(_functions,
            Signature.Parse(signature, new Signature.Work(FunctionKind.Aggregate, null, null, bind, []), Volatility.Immutable,
                isStrict: false));

    public void AddWindow(string signature) =>
        Add(_functions,
            Signature.Parse(signature, new Signature.Work(FunctionKind.Window, null, null, null, []), Volatility.Immutable,
                isStrict: false));

    private static void Add(Dictionary<string, List<SqlFunction>> table, SqlFunction function)
    {
        if (!table.TryGetValue(function.Name, out List<SqlFunction>? same))
            table.Add(function.Name, same = []);
        same.Add(function);
    }

    private void AddAliases(SqlType type, params (string Symbol, string Name)[] aliases)
    {
        foreach ((string symbol, string name) in aliases)
        {
            foreach (SqlFunction each in GetOperators(symbol).Where(each => each.Arguments[0] == type))
                Add(_functions,
                    new SqlFunction { Name = $"{type.Name}_{name}", Arguments = each.Arguments, Result = each.Result, Bind = each.Bind });
        }
    }
}
