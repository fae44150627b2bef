namespace ShardForge.Sql.Types.Overloads;

/// <summary>The implementation of a scalar function, an operator or a cast. The arguments already have the declared types.</summary>
internal delegate SqlValue FunctionBody(ReadOnlySpan<SqlValue> arguments, EvaluationContext context);

/// <summary>The implementation of a set-returning function. Each returned row has a value for each of the function's columns.</summary>
internal delegate IEnumerable<SqlValue[]> SetFunctionBody(SqlValue[] arguments, EvaluationContext context);

internal enum FunctionKind
{
    Scalar,

    /// <summary>A set-returning function; see <see cref="SqlFunction.BindRows"/>.</summary>
    Set,

    /// <summary>An aggregate function; see <see cref="SqlFunction.BindAggregate"/>.</summary>
    Aggregate,

    /// <summary>A window function, which the executor implements because it needs other rows of the partition.</summary>
    Window,
}

/// <summary>A function's volatility category, as in PostgreSQL.</summary>
internal enum Volatility
{
    /// <summary>The result depends only on the arguments, so the call can be folded at plan time or used in an index.</summary>
    Immutable,

    /// <summary>The result is the same within one statement, but may depend on settings such as the time zone.</summary>
    Stable,

    /// <summary>The result may differ with each call.</summary>
    Volatile,
}

/// <summary>One overload of a function or an operator.</summary>
internal sealed class SqlFunction
{
    /// <summary>The function's name, or the operator's symbol.</summary>
    public required string Name { get; init; }

    /// <summary>The schema of a user-defined function, or null for a built-in function.</summary>
    public string? Schema { get; init; }

    /// <summary>The OID of a function that a user has written, or 0. Its polymorphic overload can have the same argument types.</summary>
    public uint RoutineOid { get; init; }

    public required IReadOnlyList<SqlType> Arguments { get; init; }

    /// <summary>The parameter names for named notation (<c>days => 3</c>), with null for an unnamed parameter.</summary>
    public IReadOnlyList<string?> ArgumentNames { get; init; } = [];

    /// <summary>The parameter defaults as literal text, for arguments that a call in named notation omits.</summary>
    public IReadOnlyList<string?> Defaults { get; init; } = [];

    /// <summary>The result type. A polymorphic type is resolved from the arguments; see <see cref="PolymorphicTypes"/>.</summary>
    public required SqlType Result { get; init; }

    public FunctionKind Kind { get; init; }

    /// <summary>Whether this stands for a user-defined operator in an expression that is only printed.</summary>
    public bool IsUserOperator { get; init; }

    /// <summary>
    /// Creates the body of a scalar function for the actual argument types of a call, which a polymorphic function needs.
    /// </summary>
    public required Func<IReadOnlyList<SqlType>, FunctionBody> Bind { get; init; }

    public Func<IReadOnlyList<SqlType>, SetFunctionBody>? BindRows { get; init; }

    /// <summary>
    /// The result columns of a set-returning function. If empty, there is one column of type <see cref="Result"/>, named after the
    /// function.
    /// </summary>
    public IReadOnlyList<(string Name, SqlType Type)> Columns { get; init; } = [];

    /// <summary>Given the actual argument types, returns a factory that creates an empty accumulator for each group.</summary>
    public Func<IReadOnlyList<SqlType>, Func<Accumulator>>? BindAggregate { get; init; }

    /// <summary>Whether the function is strict: any NULL argument gives NULL without a call.</summary>
    public bool IsStrict { get; init; } = true;

    /// <summary>Whether the state of a user-defined aggregate may grow with its inputs, so that they count as its memory.</summary>
    public bool RetainsInputs { get; init; }

    /// <summary>Whether the last parameter may be repeated.</summary>
    public bool IsVariadic { get; init; }

    /// <summary>Whether this is a routine whose last argument is the array of a variadic parameter.</summary>
    public bool EndsWithVariadicArray { get; init; }

    /// <summary>The number of trailing parameters that may be omitted.</summary>
    public int OptionalCount { get; init; }

    public Volatility Volatility { get; init; }

    /// <summary>The settings that a user's function may read. They are known only where it is bound without a session.</summary>
    public SettingDependence Dependence { get; init; }

    /// <summary>The extension whose built-in code this is, or null.</summary>
    public string? Extension { get; private init; }

    /// <summary>The extension's own overload, of which this one is a copy with the types of a catalog.</summary>
    public SqlFunction? Template { get; private init; }

    /// <summary>Whether the library implements the function, as opposed to a body in SQL.</summary>
    public bool IsNative => Schema is null || Template is not null;

    public SqlFunction InstallAs(string extension, string schema, IReadOnlyList<SqlType> arguments, SqlType result) => new()
    {
        Name = Name,
        Schema = schema,
        Extension = extension,
        Template = this,
        Arguments = arguments,
        Result = result,
        Kind = Kind,
        Bind = Bind,
        BindAggregate = BindAggregate,
        IsStrict = IsStrict,
        Volatility = Volatility,
    };

    public override string ToString() => $"{Name}({string.Join(", ", Arguments)})";
}
