namespace ShardForge.Sql.Catalog;

/// <summary>What identifies a row to logical replication. The values are the letters of <c>pg_class.relreplident</c>.</summary>
internal enum ReplicaIdentityKind
{
    Default = 'd',
    Full = 'f',
    Index = 'i',
    Nothing = 'n',
}

[Flags]
internal enum IndexMarks
{
    None = 0,

    /// <summary>CLUSTER has named the index.</summary>
    Clustered = 1,

    /// <summary>REPLICA IDENTITY USING INDEX has named the index.</summary>
    ReplicaIdentity = 2,

    /// <summary>The index is on a partitioned table, and some partition has no valid index that is attached to it.</summary>
    Incomplete = 4,

    /// <summary>
    /// The index is that of a deferrable primary key. Rows may share such a key for a while, so they are stored under a hidden one.
    /// </summary>
    DeferrablePrimary = 8,

    /// <summary>
    /// <c>pg_index.indisready</c> has been cleared, after which PostgreSQL stops writing to the index. Here it is still kept up to date,
    /// so a row that it cannot hold is refused with 0A000.
    /// </summary>
    NotReady = 16,

    /// <summary>The keys of a hash index have a digest in place of a long value. Those that version 0.5 has built do not.</summary>
    Digests = 32,

    /// <summary>
    /// The entries are computed with the results that version 0.7 has corrected (<see cref="RowExpression.HasCorrectedResults"/>), and the
    /// keys of a jsonb expression begin with the empty array.
    /// </summary>
    Corrected = 64,

    /// <summary>
    /// The index is placed by the foreign key to the table's parent (R290). An entry with a NULL there is in the slot of its row.
    /// </summary>
    BesideParent = 128,
}

/// <summary>
/// The settings of a column that tune PostgreSQL's storage and statistics. They have no effect here, and are stored so that a dump
/// shows them. <paramref name="Storage"/> and <paramref name="Compression"/> are the letters of <c>pg_attribute</c>, or null.
/// </summary>
internal sealed record ColumnSettings(int StatisticsTarget, string? Storage, string? Compression, IReadOnlyList<string> Options)
{
    public static ColumnSettings None { get; } = new(StatisticsTarget: -1, Storage: null, Compression: null, []);
}

/// <summary>
/// The definition from CREATE STATISTICS, which is stored with its table. <paramref name="Kinds"/> has the letters of
/// <c>pg_statistic_ext.stxkind</c>, and <paramref name="Columns"/> has column ids.
/// </summary>
internal sealed record ExtendedStatistics(
    long Id, string Schema, string Name, string Kinds, IReadOnlyList<int> Columns, IReadOnlyList<string> Expressions)
{
    public int Target { get; init; } = -1;

    public string? Comment { get; init; }

    public bool DependsOn(Column column) =>
        Columns.Contains(column.Id) || Expressions.Any(text => ExpressionColumns.Mentions(text, column.Name));

    public ExtendedStatistics WithExpressions(Func<string, string> change) => this with { Expressions = [.. Expressions.Select(change)] };
}
