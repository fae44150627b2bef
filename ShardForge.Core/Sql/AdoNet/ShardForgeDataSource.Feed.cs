using ShardForge.Sql.AdoNet.Feed;

namespace ShardForge.Sql;

// The change feed of tables.
public sealed partial class ShardForgeDataSource
{
    /// <summary>
    /// Streams the committed changes of a table and its partitions or children (change data capture, CDC), in commit order and in whole
    /// transactions, until it is cancelled. It follows schema changes, and waits while a shard is unavailable. If another database takes
    /// the name <see cref="Database"/>, it continues there with a reset.
    /// </summary>
    /// <param name="table">The name as in SQL, such as <c>sales.orders</c>. Capitals need no quotes. It may be that of a view that only
    /// selects columns of one table.</param>
    /// <param name="from">The position of the last set that was processed, on any node. After <see cref="FeedPosition.Now"/> and
    /// <see cref="FeedPosition.Beginning"/>, the first set only tells the position.</param>
    /// <param name="options">The options, or null for the defaults.</param>
    /// <param name="cancellationToken">Ends the stream with <see cref="OperationCanceledException"/>.</param>
    /// <exception cref="ShardForgeSqlException">The table does not exist, or was dropped (<c>42P01</c>), or no database has the
    /// name (<c>3D000</c>).</exception>
    /// <exception cref="HistoryGoneException">The position is older than the history window.</exception>
    /// <example><code>
    /// await foreach (TableChangeSet set in db.Sql.WatchTableAsync("orders", FeedPosition.Now))
    ///     foreach (TableRowChange change in set.Changes)
    ///         Console.WriteLine($"{change.Kind} of order {change.Row["id"]}");
    /// </code></example>
    public IAsyncEnumerable<TableChangeSet> WatchTableAsync(
        string table, FeedPosition from, WatchOptions? options = null, CancellationToken cancellationToken = default)
    {
        ArgumentException.ThrowIfNullOrEmpty(table);
        options?.Validate();
        return TableFeed.RunAsync(this, table, from, options ?? WatchOptions.Default, cancellationToken);
    }

    /// <summary>
    /// Streams the changes of a table from now on, for a cache. The first set is a reset (<see cref="TableChangeSet.IsReset"/>), and so is
    /// the first one after an outage that has outlasted the history window.
    /// </summary>
    /// <inheritdoc cref="WatchTableAsync(string, FeedPosition, WatchOptions?, CancellationToken)" path="/param"/>
    /// <exception cref="ShardForgeSqlException">The table does not exist, or was dropped (<c>42P01</c>).</exception>
    public IAsyncEnumerable<TableChangeSet> WatchTableAsync(string table, CancellationToken cancellationToken)
    {
        ArgumentException.ThrowIfNullOrEmpty(table);
        return TableFeed.RunAsync(this, table, from: null, WatchOptions.Default, cancellationToken);
    }

    /// <summary>Streams the rows that a table had at a position of its feed. The changes after that position apply to them.</summary>
    /// <param name="table">The name, as for <see cref="WatchTableAsync(string, CancellationToken)"/>.</param>
    /// <param name="at">The position, or <see cref="FeedPosition.Now"/>.</param>
    /// <param name="cancellationToken">Cancels the read.</param>
    /// <exception cref="ShardForgeSqlException">The table does not exist (<c>42P01</c>).</exception>
    /// <exception cref="HistoryGoneException">The position is older than the history window.</exception>
    public IAsyncEnumerable<TableRow> ReadTableAsync(string table, FeedPosition at, CancellationToken cancellationToken = default)
    {
        ArgumentException.ThrowIfNullOrEmpty(table);
        ArgumentOutOfRangeException.ThrowIfEqual(at, FeedPosition.Beginning);
        return TableFeed.ReadAsync(this, table, at, cancellationToken);
    }
}
