namespace ShardForge.Sql.Plan;

/// <summary>Parameters that a statement may name like columns: those of a routine, or the variables of a block. Numbers count from
/// 1.</summary>
internal sealed class VariableNames() : Dictionary<string, int>(StringComparer.Ordinal)
{
    /// <summary>The name of the routine, which may stand before that of a parameter.</summary>
    public string? Qualifier { get; init; }

    /// <summary>In PL/pgSQL a name that is both a column and a variable is an error. In an SQL function it is the column.</summary>
    public bool RefusesConflicts { get; init; }

    /// <summary>The expression is computed alone, over a row that holds the parameters.</summary>
    public bool AreInRow { get; init; }
}
