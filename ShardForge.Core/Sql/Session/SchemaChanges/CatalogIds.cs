using ShardForge.Sql.Execution;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>Gives out the ids of new objects. They are drawn in blocks outside of the transactions that use them, so that two transactions
/// can create objects at once (R43). One for a node; safe for concurrent use.</summary>
/// <remarks>An id is above those of all objects that its statement can see, since that is how a change tells which objects are new.
/// </remarks>
internal sealed class CatalogIds(StorageIds counters)
{
    private const int BlockIds = 64, ReserveIds = 16;

    private readonly Lock _gate = new();
    private long _next, _end;

    /// <summary>Makes ids from <paramref name="lowest"/> on available: a few, or twice what the statement has run out of.</summary>
    public async ValueTask PrepareAsync(long lowest, int exhaustedAt, CancellationToken cancellationToken)
    {
        int wanted = Math.Max(ReserveIds, 2 * exhaustedAt);
        lock (_gate)
        {
            if (_end - Math.Max(_next, lowest) >= wanted)
                return;
        }

        int count = BlockIds + wanted;
        long first = await counters.DrawObjectIdsAsync(lowest, count, cancellationToken).ConfigureAwait(false);
        lock (_gate)
            (_next, _end) = first >= _end ? (first, first + count) : (_next, _end);
    }

    /// <exception cref="StatementOutdatedException">
    /// None is left, so the statement begins again after <see cref="PrepareAsync"/>.
    /// </exception>
    public long Take(long lowest)
    {
        lock (_gate)
        {
            _next = Math.Max(_next, lowest);
            return _next < _end ? _next++ : throw new StatementOutdatedException();
        }
    }
}
