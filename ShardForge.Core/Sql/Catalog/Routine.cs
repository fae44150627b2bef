using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Session.Definitions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Catalog;

/// <summary>A parameter of a routine. <paramref name="Name"/> is empty if it has none.</summary>
internal sealed record RoutineParameter(string Name, ParameterMode Mode, uint Type, string? Default)
{
    public bool IsInput => Mode is ParameterMode.In or ParameterMode.InOut or ParameterMode.Variadic;

    public bool IsOutput => Mode is ParameterMode.Out or ParameterMode.InOut or ParameterMode.Table;
}

/// <summary>A function or a procedure. Types are kept as oids, since the row type of a table changes with the table.</summary>
internal sealed record Routine(long Id, string Schema, string Name) : SchemaObject(Id, Schema, Name)
{
    public bool IsProcedure { get; init; }

    public required IReadOnlyList<RoutineParameter> Parameters { get; init; }

    public required uint Result { get; init; }

    public bool ReturnsSet { get; init; }

    /// <summary>Statements with semicolons between them. <c>return x</c> is kept as <c>SELECT x</c>.</summary>
    public required string Body { get; init; }

    public RoutineBodyKind BodyKind { get; init; }

    public Volatility Volatility { get; init; } = Volatility.Volatile;

    public bool IsStrict { get; init; }

    public bool IsSecurityDefiner { get; init; }

    /// <summary>The schemas of SET search_path; null: those of the caller.</summary>
    public IReadOnlyList<string>? SearchPath { get; init; }

    /// <summary>The letter of <c>proparallel</c>. Like cost, rows and leakproofness, it is a hint that only the catalog shows.</summary>
    public char Parallel { get; init; } = 'u';

    public double Cost { get; init; } = 100;

    public double Rows { get; init; } = 1_000;

    public bool IsLeakproof { get; init; }

    /// <summary>The extension whose built-in code is the body; null: the body is SQL.</summary>
    public string? Extension { get; init; }

    public string KindName => IsProcedure ? "procedure" : "function";

    /// <summary>With the name, they tell the routine from all others in its schema.</summary>
    public IEnumerable<uint> InputTypes => Parameters.Where(static each => each.IsInput).Select(static each => each.Type);

    /// <summary>As <c>regprocedure</c> shows it: <c>add(integer,integer)</c>.</summary>
    public string Describe(CatalogImage catalog, EvaluationContext context) => Dependents.NameOf(Schema, Name, context)
        + $"({string.Join(',', InputTypes.Select(type => catalog.Types.Get(type).NameIn(context)))})";
}
