using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Transactions;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Reads from the change feed which rows of a table were written after a snapshot.</summary>
internal sealed class ChangedRows(StoreClient client, Table table, Timestamp from) : IAsyncDisposable
{
    private const int KeysAtOnce = 16_384;

    // The feed reports progress after every round, so that a read never has to wait for a new change.
    private readonly IAsyncEnumerator<ChangeSet> _feed = client
        .WatchAsync([RowSnapshot.RowsOf(table)], new FeedPosition(from), new WatchOptions { ProgressInterval = TimeSpan.Zero },
            mayOmit: true, CancellationToken.None)
        .GetAsyncEnumerator(CancellationToken.None);

    private ChangeSet? _ahead;

    /// <summary>The timestamp up to which all changes have been returned.</summary>
    public Timestamp Position { get; private set; } = from;

    /// <summary>Advances <see cref="Position"/> towards a past timestamp, by whole commits.</summary>
    /// <returns>The keys of the rows that those commits wrote, in any order. They can be enumerated repeatedly.</returns>
    public async ValueTask<IAsyncEnumerable<byte[]>> NextAsync(Timestamp upTo, CancellationToken cancellationToken)
    {
        HashSet<byte[]> keys = new(ByteOrder.Instance);
        while (Position < upTo && keys.Count < KeysAtOnce)
        {
            cancellationToken.ThrowIfCancellationRequested();
            _ahead ??= await _feed.MoveNextAsync().ConfigureAwait(false)
                ? _feed.Current : throw new InvalidOperationException("The feed ended.");
            if (_ahead.Position.Timestamp <= upTo && StoreClient.IsOmitted(_ahead))
            {
                if (keys.Count > 0)
                    break;
                (Position, _ahead) = (_ahead.Position.Timestamp, null);
                return client.ExportAsync(RowSnapshot.RowsOf(table), Position.Previous, Position, cancellationToken)
                    .Select(static row => row.Key);
            }

            Position = Timestamp.Earlier(_ahead.Position.Timestamp, upTo);
            if (_ahead.Position.Timestamp > upTo)
                break;
            keys.UnionWith(_ahead.Changes.Select(static change => change.Key));
            _ahead = null;
        }

        return keys.ToAsyncEnumerable();
    }

    public ValueTask DisposeAsync() => _feed.DisposeAsync();
}
