namespace ShardForge.Admin;

/// <summary>The result of checking the SQL catalog, and of comparing all tables with their indexes and constraints.</summary>
public sealed record ConsistencyReport
{
    /// <summary>Whether no problem was found.</summary>
    public bool IsConsistent => Problems.Count == 0;

    /// <summary>The time of the snapshot that was checked.</summary>
    public DateTimeOffset At { get; init; }

    /// <summary>The number of tables that were checked.</summary>
    public int Tables { get; init; }

    /// <summary>The number of rows that were read.</summary>
    public long Rows { get; init; }

    /// <summary>The number of index entries that were read.</summary>
    public long IndexEntries { get; init; }

    /// <summary>What is wrong, with one element for each index or constraint and kind of problem.</summary>
    public IReadOnlyList<ConsistencyProblem> Problems { get; init; } = [];

    /// <summary>The indexes and constraints that could not be checked, each with the reason.</summary>
    public IReadOnlyList<string> Skipped { get; init; } = [];
}

/// <summary>One kind of problem with an index, a constraint or another object of the catalog.</summary>
public sealed record ConsistencyProblem
{
    /// <summary>The table or other object, with its schema, and with its database unless that is the default one.</summary>
    public required string Table { get; init; }

    /// <summary>The name of the index, constraint, column, trigger, rule or policy, or else of the object itself.</summary>
    public required string Name { get; init; }

    /// <summary>What is wrong, such as <c>row has no index entry</c>.</summary>
    public required string Description { get; init; }

    /// <summary>How many rows or index entries have this problem. It is 1 for a problem of the catalog.</summary>
    public long Count { get; init; }

    /// <summary>The primary keys of the first few rows, as in <c>(id)=(17)</c>. They are users' data.</summary>
    public IReadOnlyList<string> Examples { get; init; } = [];
}
