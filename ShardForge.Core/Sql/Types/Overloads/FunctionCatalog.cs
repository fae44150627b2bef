using System.Collections.Concurrent;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.TextSearch.Functions;

namespace ShardForge.Sql.Types.Overloads;

/// <summary>All built-in functions and operators, by name. The classes in <c>Functions</c> register them, each for one topic.</summary>
/// <remarks>
/// The set of overloads determines how untyped literals are resolved. For the supported types it must therefore match PostgreSQL's exactly,
/// with none missing and none added.
/// </remarks>
internal sealed class FunctionCatalog
{
    private static readonly Lazy<FunctionCatalog> s_builtIn = new(static () => new FunctionCatalog());
    private readonly Dictionary<string, List<SqlFunction>> _functions = new(StringComparer.Ordinal);
    private readonly Dictionary<string, List<SqlFunction>> _operators = new(StringComparer.Ordinal);

    /// <summary>Creates the functions and operators of an extension.</summary>
    public FunctionCatalog(Action<FunctionCatalog> define) => define(this);

    private FunctionCatalog()
    {
        ComparisonFunctions.AddTo(this);
        NumberFunctions.AddTo(this);
        MathFunctions.AddTo(this);
        MoneyFunctions.AddTo(this);
        TextFunctions.AddTo(this);
        ByteFunctions.AddTo(this);
        UuidFunctions.AddTo(this);
        HashFunctions.AddTo(this);
        BitStrings.AddTo(this);
        PatternFunctions.AddTo(this);
        TimeFunctions.AddTo(this);
        ArrayFunctions.AddTo(this);
        RangeFunctions.AddTo(this);
        MultirangeFunctions.AddTo(this);
        PointFunctions.AddTo(this);
        XmlFunctions.AddTo(this);
        EnumFunctions.AddTo(this);
        NetworkFunctions.AddTo(this);
        JsonFunctions.AddTo(this);
        JsonConstructors.AddTo(this);
        JsonRecords.AddTo(this);
        JsonPathFunctions.AddTo(this);
        SetFunctions.AddTo(this);
        DocumentFunctions.AddTo(this);
        AggregateFunctions.AddTo(this);
        OperatorFunctions.AddTo(this);
        InputOutputFunctions.AddTo(this);
        RandomFunctions.AddTo(this);
        AddServerFunctions(this);

        // Operators get their OIDs in this order, so the newest come last.
        MacAddress8Functions.AddTo(this);

        // Drivers that treat a question mark as a parameter call these operators through their function names.
        AddAliases(SqlTypes.Jsonb, ("?", "exists"), ("?|", "exists_any"), ("?&", "exists_all"), ("@>", "contains"), ("<@", "contained"),
            ("||", "concat"), ("-", "delete"), ("#-", "delete_path"));
    }

    public static FunctionCatalog BuiltIn => s_builtIn.Value;

    /// <summary>Adds the functions that read the catalog or the session. It is set once, when the assembly is loaded.</summary>
    public static Action<FunctionCatalog> AddServerFunctions { get; set; } = null!;

    /// <summary>
    /// Caches the results of <see cref="OverloadResolver"/> for built-in operand types, of which there is a limited number of pairs.
    /// </summary>
    public ConcurrentDictionary<(string Symbol, SqlType? Left, SqlType Right), ResolvedFunction> ResolvedOperators { get; } = new();

    public IEnumerable<SqlFunction> AllFunctions => _functions.Values.SelectMany(each => each);

    public IEnumerable<SqlFunction> AllOperators => _operators.Values.SelectMany(each => each);

    public IReadOnlyList<SqlFunction> GetFunctions(string name) => _functions.GetValueOrDefault(name) ?? [];

    /// <summary>Returns all overloads of an operator. A prefix operator has one argument.</summary>
    public IReadOnlyList<SqlFunction> GetOperators(string symbol) => _operators.GetValueOrDefault(symbol) ?? [];

    /// <summary>
    /// Registers a strict function. <paramref name="signature"/> uses catalog type names, as in <c>round(numeric, int4) numeric</c>.
    /// </summary>
    public void Add(string signature, FunctionBody body, Volatility volatility = Volatility.Immutable) =>
        Add(_functions, Signature.Parse(signature, _ => body, volatility));

    /// <summary>Registers a non-strict function, which is called even with NULL arguments.</summary>
    public void AddNullable(string signature, FunctionBody body, Volatility volatility = Volatility.Immutable) =>
        Add(_functions, Signature.Parse(signature, _ => body, volatility, isStrict: false));

    public void AddBound(
        string signature, Func<IReadOnlyList<SqlType>, FunctionBody> bind, Volatility volatility = Volatility.Immutable,
            bool isStrict = true) =>
        Add(_functions, Signature.Parse(signature, bind, volatility, isStrict));

    /// <summary>Registers an operator, with a <paramref name="signature"/> such as <c>+(int4, int4) int4</c>.</summary>
    public void AddOperator(string signature, FunctionBody body, Volatility volatility = Volatility.Immutable) =>
        Add(_operators, Signature.Parse(signature, _ => body, volatility));

    /// <summary>Registers a function, and the operator <paramref name="symbol"/> that calls it.</summary>
    public void AddWithOperator(string symbol, string signature, FunctionBody body, Volatility volatility = Volatility.Immutable)
    {
        Add(signature, body, volatility);
        AddOperator(symbol + signature[signature.IndexOf('(', StringComparison.Ordinal)..], body, volatility);
    }

    public void AddBoundOperator(
        string signature, Func<IReadOnlyList<SqlType>, FunctionBody> bind, Volatility volatility = Volatility.Immutable,
            bool isStrict = true) =>
        Add(_operators, Signature.Parse(signature, bind, volatility, isStrict));

    /// <summary>Registers a set-returning function. Its rows have one value, unless <paramref name="columns"/> lists several.</summary>
    public void AddRows(
        string signature, Func<IReadOnlyList<SqlType>, SetFunctionBody> bind, params IReadOnlyList<(string Name, SqlType Type)> columns) =>
        Add(_functions,
            Signature.Parse(signature, new Signature.Work(FunctionKind.Set, null, bind, null, columns), Volatility.Immutable,
                isStrict: true));

    /// <summary>Registers a non-strict set-returning function, which is called even with NULL arguments.</summary>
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

    public void AddAll(IEnumerable<SqlFunction> functions)
    {
        foreach (SqlFunction function in functions)
            Add(_functions, function);
    }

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
