using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Routing;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Locks;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>This node's pools of numbers for the keys of tables with <c>colocation by_parent</c> (R291). Thread-safe.</summary>
internal sealed class NodeNumbers
{
    private const int PoolsMax = 1_024;

    // A small allowance also keeps a parent with very many children from filling one shard. A node whose sessions were opened at their
    // parents' leader needs the numbers of its own shards alone, which only a wide column can afford.
    private const int NarrowAllowance = 2, WideAllowance = 4, LeaderAllowance = 256;

    private readonly ConcurrentDictionary<(uint Database, long Table), Entry> _pools = new();
    private readonly TransactionContext _context;
    private readonly ClusterSequences _sequences;

    public NodeNumbers(TransactionContext context, ClusterSequences sequences)
    {
        (_context, _sequences) = (context, sequences);
        context.RollCall?.Register(RollCallTopic.Numbers, question =>
        {
            Forget(BinaryPrimitives.ReadInt64LittleEndian(question));
            return Task.FromResult<byte[]>([]);
        });
    }

    /// <summary>What a pool rests on. A node may have missed a <c>setval</c> under an earlier lock lease, or in another epoch.</summary>
    private readonly record struct Basis(SequenceRule Rule, ulong Lease, long Storage, Guid? Epoch);

    [SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
    private sealed class Entry(Basis basis)
    {
        public Basis Basis => basis;

        public long UsedAt { get; set; } = Stopwatch.GetTimestamp();

        public NumberPool Pool { get; } = new();

        public SemaphoreSlim Drawing { get; } = new(1, 1);
    }

    /// <summary>Takes the number for a row whose other columns are known, or returns null if that needs a request.</summary>
    public long? TryTake(PooledKey key, SequenceRule newest, SqlValue[] row) => Get(key, newest).Pool.TryTake(PlaceOf(key, row));

    /// <returns>Null if the sequence is exhausted.</returns>
    public async ValueTask<long?> TakeAsync(PooledKey key, SequenceRule newest, SqlValue[] row, CancellationToken cancellationToken)
    {
        (Entry entry, ParentPlace? place) = (Get(key, newest), PlaceOf(key, row));
        if (entry.Pool.TryTake(place) is { } ready)
            return ready;
        await entry.Drawing.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            long? number;
            while ((number = entry.Pool.TryTake(place)) is null)
            {
                NumberRun block = await _sequences
                    .TakeAsync(key.Sequence, SequenceScope.Committed, entry.Pool.BlockSize, cancellationToken).ConfigureAwait(false);
                if (block.Count == 0)
                    return entry.Pool.TryTakeLeftover();
                entry.Pool.Add(block);
            }

            return number;
        }
        finally
        {
            entry.Drawing.Release();
        }
    }

    /// <summary>Returns when no transaction can commit a number that it takes later from an earlier pool of a sequence.</summary>
    public Task ForgetEverywhereAsync(long stateId)
    {
        Forget(stateId);
        byte[] question = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(question, stateId);
        return _context.RollCall!.AskAllAsync(RollCallTopic.Numbers, new(question));
    }

    private void Forget(long stateId)
    {
        foreach (KeyValuePair<(uint, long), Entry> each in _pools.Where(each => each.Value.Basis.Rule.StateId == stateId))
            _pools.TryRemove(each);
    }

    // The sequence may have been altered since the key was planned (R77).
    private Entry Get(PooledKey key, SequenceRule newest)
    {
        Basis basis = new(newest, _context.LockLease?.Current ?? 0, key.Table.StorageId, key.Table.Epoch);
        (uint, long) id = (key.Sequence.Database.Number, key.Table.Id);
        if (_pools.TryGetValue(id, out Entry? known) && known.Basis == basis)
        {
            known.UsedAt = Stopwatch.GetTimestamp();
            return known;
        }

        if (known is null && _pools.Count >= PoolsMax)
        {
            // A dropped pool's numbers are lost, so only those go that were not used for the longest time.
            KeyValuePair<(uint, long), Entry>[] all = _pools.ToArray();
            int extra = all.Length - PoolsMax + 1;
            foreach (KeyValuePair<(uint, long), Entry> idle in all.OrderBy(static each => each.Value.UsedAt).Take(extra))
                _pools.TryRemove(idle);
        }

        return _pools.AddOrUpdate(id, static (_, now) => new(now), static (_, old, now) => old.Basis == now ? old : new(now), basis);
    }

    private ParentPlace? PlaceOf(PooledKey key, SqlValue[] row)
    {
        if (key.Parent?.FindPlace(row) is not { } slot || _context.Router.Maps.Current is not { } map)
            return null;
        ShardRoute shard = map.Find(slot);
        return new ParentPlace(slot, shard.Slots,
            !key.IsWide ? NarrowAllowance : _context.Local?.FindLeader(shard.Shard) is null ? WideAllowance : LeaderAllowance);
    }
}
