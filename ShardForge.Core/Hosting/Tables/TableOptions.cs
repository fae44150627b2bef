namespace ShardForge.Hosting;

/// <summary>Options for an <see cref="ITableConsumer"/>.</summary>
public sealed record TableConsumerOptions
{
    /// <summary>
    /// The table's database. Null, the default, means the <c>Database</c> that <c>builder.AddShardForge(name)</c> keeps from the
    /// application's connection string, or else that of <see cref="ShardForgeCluster.Sql"/>.
    /// </summary>
    public string? Database { get; init; }

    /// <summary>
    /// The number of changes after which a set gets no further transaction, when the consumer is behind. At least 1; default 1,000.
    /// </summary>
    public int BatchSize { get; init; } = 1_000;
}

/// <summary>Options for a <see cref="TableCache{TKey, TValue}"/>.</summary>
public sealed record TableCacheOptions
{
    /// <inheritdoc cref="TableConsumerOptions.Database"/>
    public string? Database { get; init; }

    /// <summary>
    /// The columns whose values are the cache's key. They need not be unique. The default, an empty list, stands for the primary key.
    /// </summary>
    public IReadOnlyList<string> KeyColumns { get; init; } = [];

    /// <summary>The most values that the cache holds. Those that were used least recently go first. At least 1; default 10,000.</summary>
    public int Capacity { get; init; } = 10_000;

    /// <summary>
    /// How far the cache may be behind the table. If it has not heard of the changes for longer, as in an outage, every call loads its
    /// value. From 100 ms to 1 day; default 5 s.
    /// </summary>
    public TimeSpan MaxStaleness { get; init; } = TimeSpan.FromSeconds(5);
}
