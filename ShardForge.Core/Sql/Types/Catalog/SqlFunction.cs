namespace ShardForge.Sql.Types.Catalog;

/// <summary>The work of a function, an operator or a cast. Arguments have the declared types already.</summary>
internal delegate SqlValue FunctionBody(ReadOnlySpan<SqlValue> arguments, EvaluationContext context);

/// <summary>The rows of a function that gives several. Each has the function's columns.</summary>
internal delegate IEnumerable<SqlValue[]> SetFunctionBody(SqlValue[] arguments, EvaluationContext context);

internal enum FunctionKind
{
    Scalar,

    /// <summary>Gives rows: see <see cref="SqlFunction.BindRows"/>.</summary>
    Set,

    /// <summary>Makes one value of many rows: see <see cref="SqlFunction.BindAggregate"/>.</summary>
    Aggregate,

    /// <summary>Needs the rows around its own, so the executor does its work.</summary>
    Window,
}

/// <summary>How long a result can be relied on.</summary>
internal enum Volatility
{
    /// <summary>Always: it may be computed at planning, and an index may be built on it.</summary>
    Immutable,

    /// <summary>Within one statement, as what depends on the time zone.</summary>
    Stable,

    /// <summary>Not even within one row.</summary>
    Volatile,
}

/// <summary>One signature of a function. Operators and casts are functions with another way to be called.</summary>
internal sealed class SqlFunction
{
    /// <summary>The symbol of an operator.</summary>
    public required string Name { get; init; }

    /// <summary>Of a function that a user has defined; null: it is built in.</summary>
    public string? Schema { get; init; }

    public required IReadOnlyList<SqlType> Arguments { get; init; }

    /// <summary>By which a call may give them (<c>days => 3</c>); null: it may not.</summary>
    public IReadOnlyList<string?> ArgumentNames { get; init; } = [];

    /// <summary>As a literal, for arguments that a call by name leaves out.</summary>
    public IReadOnlyList<string?> Defaults { get; init; } = [];

    /// <summary>A pseudo type follows from the arguments: see <see cref="PolymorphicTypes"/>.</summary>
    public required SqlType Result { get; init; }

    public FunctionKind Kind { get; init; }

    /// <summary>Of a scalar function. Knows the types that the arguments have in one call, for functions that take any.</summary>
    public required Func<IReadOnlyList<SqlType>, FunctionBody> Bind { get; init; }

    public Func<IReadOnlyList<SqlType>, SetFunctionBody>? BindRows { get; init; }

    /// <summary>Of a function that gives rows of several columns; empty: one, of the type <see cref="Result"/>, called as the
    /// function.</summary>
    public IReadOnlyList<(string Name, SqlType Type)> Columns { get; init; } = [];

    /// <summary>Makes a new, empty accumulator for each group.</summary>
    public Func<IReadOnlyList<SqlType>, Func<Accumulator>>? BindAggregate { get; init; }

    /// <summary>NULL for a NULL argument, without a call.</summary>
    public bool IsStrict { get; init; } = true;

    /// <summary>The last argument may come any number of times.</summary>
    public bool IsVariadic { get; init; }

    /// <summary>Arguments at the end that may be left out.</summary>
    public int OptionalCount { get; init; }

    public Volatility Volatility { get; init; }

    public override string ToString() => $"{Name}({string.Join(", ", Arguments)})";
}
