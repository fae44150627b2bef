using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Catalog;

/// <summary>A parameter of a routine. <paramref name="Name"/> is empty if it has none.</summary>
internal sealed record RoutineParameter(string Name, ParameterMode Mode, uint Type, string? Default)
{
    public bool IsInput => Mode is ParameterMode.In or ParameterMode.InOut or ParameterMode.Variadic;

    public bool IsOutput => Mode is ParameterMode.Out or ParameterMode.InOut or ParameterMode.Table;
}

/// <summary>A SET clause of a routine.</summary>
internal sealed record RoutineSetting(string Name, string Value);

/// <summary>An option of an aggregate, such as <c>sfunc</c>.</summary>
/// <remarks>A type or a routine is given by its <paramref name="Oid"/>, and a built-in function or a constant as text.</remarks>
internal sealed record RoutinePart(string Role, string Text, uint Oid);

/// <summary>A user-defined function, procedure, aggregate, operator or cast.</summary>
/// <remarks>Types are stored as OIDs, because a table's row type changes with the table.</remarks>
internal sealed record Routine(long Id, string Schema, string Name) : SchemaObject(Id, Schema, Name)
{
    public const string Plpgsql = "plpgsql";

    /// <summary>The role of the first part of an operator, of a cast, and of a function in C.</summary>
    public const string OperatorRole = "operator", CastRole = "cast", LibraryRole = "library";

    /// <summary>The name of every cast. Its schema is <c>pg_catalog</c>, and its parameters are the source and the target.</summary>
    public const string CastName = DerivedRoutineParser.CastName;

    public bool IsProcedure { get; init; }

    /// <summary>Whether the body is in PL/pgSQL and not in SQL.</summary>
    public bool IsProcedural { get; init; }

    public required IReadOnlyList<RoutineParameter> Parameters { get; init; }

    public required uint Result { get; init; }

    public bool ReturnsSet { get; init; }

    /// <summary>The body's statements, separated by semicolons. <c>return x</c> is stored as <c>SELECT x</c>.</summary>
    public required string Body { get; init; }

    public RoutineBodyKind BodyKind { get; init; }

    /// <summary>False for a routine from before feature level 9; see <see cref="EvaluationContext.PrefersOwnNames"/>.</summary>
    public bool PrefersBuiltInNames { get; init; }

    public Volatility Volatility { get; init; } = Volatility.Volatile;

    public bool IsStrict { get; init; }

    public bool IsSecurityDefiner { get; init; }

    /// <summary>The schemas of the routine's SET search_path, or null to use the caller's search path.</summary>
    public IReadOnlyList<string>? SearchPath { get; init; }

    /// <summary>All SET clauses in their order if any is for another setting than <c>search_path</c>, and otherwise none.</summary>
    public IReadOnlyList<RoutineSetting> Settings { get; init; } = [];

    public IReadOnlyList<RoutineSetting> AllSettings => Settings.Count > 0 || SearchPath is null ? Settings
        : [new RoutineSetting("search_path", string.Join(", ", SearchPath.Select(Identifiers.Quote)))];

    /// <summary>What an aggregate, an operator or a cast consists of. A routine in SQL or PL/pgSQL has no parts.</summary>
    public IReadOnlyList<RoutinePart> Parts { get; init; } = [];

    public RoutinePart? FindPart(string role) => Parts.FirstOrDefault(part => part.Role == role);

    public bool IsAggregate => Parts.Count > 0 && FindPart("sfunc") is not null;

    public bool IsOperator => Parts is [{ Role: OperatorRole }, ..];

    public bool IsCast => Parts is [{ Role: CastRole }, ..];

    /// <summary>Whether the routine is called by its name, and has a row in <c>pg_proc</c>.</summary>
    public bool IsCallable => !IsOperator && !IsCast;

    /// <summary>The file that a function in the language C names, or null. The body of such a function is its symbol.</summary>
    public string? Library => Parts is [{ Role: LibraryRole } part] ? part.Text : null;

    public string Language => (Extension ?? Library) is not null ? "c" : IsAggregate ? "internal" : IsProcedural ? Plpgsql : "sql";

    /// <summary>
    /// The letter for <c>proparallel</c>. Like COST, ROWS and LEAKPROOF, it is shown in the catalog and has no other effect.
    /// </summary>
    public char Parallel { get; init; } = 'u';

    public double Cost { get; init; } = 100;

    public double Rows { get; init; } = 1_000;

    public bool IsLeakproof { get; init; }

    /// <summary>The extension whose built-in code implements the routine, or null for a routine with a body of its own.</summary>
    public string? Extension { get; init; }

    public string KindName => IsProcedure ? "procedure" : IsAggregate ? "aggregate" : "function";

    /// <summary>The input parameter types, which together with the name identify the routine in its schema.</summary>
    public IEnumerable<uint> InputTypes => Parameters.Where(static each => each.IsInput).Select(static each => each.Type);

    public IReadOnlyList<string?> InputNames => [.. Parameters.Where(static each => each.IsInput).Select(static each => each.Name)];

    /// <summary>Formats the signature as <c>regprocedure</c> does: <c>add(integer,integer)</c>.</summary>
    public string Describe(CatalogImage catalog, EvaluationContext context) => SearchPaths.Qualify(Schema, Name, context)
        + $"({string.Join(',', InputTypes.Select(type => catalog.Types.NameOf(type, context)))})";
}
