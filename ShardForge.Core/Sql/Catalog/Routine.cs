using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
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

/// <summary>A user-defined function or procedure. Types are stored as OIDs, because a table's row type changes with the table.</summary>
internal sealed record Routine(long Id, string Schema, string Name) : SchemaObject(Id, Schema, Name)
{
    public const string Plpgsql = "plpgsql";

    public bool IsProcedure { get; init; }

    /// <summary>Whether the body is in PL/pgSQL and not in SQL.</summary>
    public bool IsProcedural { get; init; }

    public required IReadOnlyList<RoutineParameter> Parameters { get; init; }

    public required uint Result { get; init; }

    public bool ReturnsSet { get; init; }

    /// <summary>The body's statements, separated by semicolons. <c>return x</c> is stored as <c>SELECT x</c>.</summary>
    public required string Body { get; init; }

    public RoutineBodyKind BodyKind { get; init; }

    public Volatility Volatility { get; init; } = Volatility.Volatile;

    public bool IsStrict { get; init; }

    public bool IsSecurityDefiner { get; init; }

    /// <summary>The schemas of the routine's SET search_path, or null to use the caller's search path.</summary>
    public IReadOnlyList<string>? SearchPath { get; init; }

    /// <summary>All SET clauses in their order if any is for another setting than <c>search_path</c>, and otherwise none.</summary>
    public IReadOnlyList<RoutineSetting> Settings { get; init; } = [];

    public IReadOnlyList<RoutineSetting> AllSettings => Settings.Count > 0 || SearchPath is null ? Settings
        : [new RoutineSetting("search_path", string.Join(", ", SearchPath.Select(Identifiers.Quote)))];

    public string Language => Extension is not null ? "c" : IsProcedural ? Plpgsql : "sql";

    /// <summary>
    /// The letter for <c>proparallel</c>. Like COST, ROWS and LEAKPROOF, it is shown in the catalog and has no other effect.
    /// </summary>
    public char Parallel { get; init; } = 'u';

    public double Cost { get; init; } = 100;

    public double Rows { get; init; } = 1_000;

    public bool IsLeakproof { get; init; }

    /// <summary>The extension whose built-in code implements the routine, or null for a routine with a body of its own.</summary>
    public string? Extension { get; init; }

    public string KindName => IsProcedure ? "procedure" : "function";

    /// <summary>The input parameter types, which together with the name identify the routine in its schema.</summary>
    public IEnumerable<uint> InputTypes => Parameters.Where(static each => each.IsInput).Select(static each => each.Type);

    /// <summary>Formats the signature as <c>regprocedure</c> does: <c>add(integer,integer)</c>.</summary>
    public string Describe(CatalogImage catalog, EvaluationContext context) => SearchPaths.Qualify(Schema, Name, context)
        + $"({string.Join(',', InputTypes.Select(type => catalog.Types.Get(type).NameIn(context)))})";
}
