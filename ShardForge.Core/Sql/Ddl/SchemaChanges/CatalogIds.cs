using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>
/// Allocates the ids of new catalog objects. Ids are reserved in blocks outside the DDL transactions, so that two transactions can create
/// objects concurrently (R43). There is one per node. Thread-safe.
/// </summary>
/// <remarks>
/// A new id is greater than the ids of all objects that its statement can see, because that is how DDL recognizes new objects.
/// </remarks>
internal sealed class CatalogIds(StorageIds counters)
{
    private const int BlockIds = 64, ReserveIds = 16;

    private readonly Lock _gate = new();
    private long _next, _end;

    /// <summary>
    /// Reserves ids of at least <paramref name="lowest"/>: a few, or twice as many as the statement used before it ran out.
    /// </summary>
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

    /// <exception cref="StatementOutdatedException">No reserved id is left, so the statement must restart after
    /// <see cref="PrepareAsync"/>.</exception>
    public long Take(long lowest)
    {
        lock (_gate)
        {
            _next = Math.Max(_next, lowest);
            return _next < _end ? _next++ : throw new StatementOutdatedException();
        }
    }
}
