using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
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

    private readonly ConcurrentDictionary<(uint Database, long Sequence), Entry> _pools = new();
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

    /// <summary>What a pool rests on. A node may have missed a <c>setval</c> under an earlier lock lease.</summary>
    private readonly record struct Basis(SequenceRule Rule, ulong Lease);

    [SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
    private sealed class Entry(Basis basis, ImmutableDictionary<long, (long Storage, Guid? Epoch)> tables)
    {
        public Basis Basis => basis;

        public long UsedAt { get; set; } = Stopwatch.GetTimestamp();

        public NumberPool Pool { get; } = new();

        public SemaphoreSlim Drawing { get; } = new(1, 1);

        public static Entry For(Basis basis, Table table) => new(basis, ImmutableDictionary<long, (long, Guid?)>.Empty
            .Add(table.Id, (table.StorageId, table.Epoch)));

        // Several tables may share a sequence. In another epoch of a table, a setval may not have been announced.
        public bool Serves(Basis now, Table table) =>
            now == basis && tables.TryGetValue(table.Id, out (long, Guid?) known) && known == (table.StorageId, table.Epoch);

        /// <summary>Returns this entry if it serves a table, and otherwise one with a new pool.</summary>
        public Entry Renew(Basis now, Table table) => Serves(now, table) ? this
            : now == basis ? new(now, tables.SetItem(table.Id, (table.StorageId, table.Epoch))) : For(now, table);
    }

    /// <summary>Takes the number for a row, or returns null if that needs a request.</summary>
    public long? TryTake(NewKey key, SequenceRule newest) => TryTake(Get(key.Column, newest).Pool, key);

    /// <returns>Null if the sequence is exhausted.</returns>
    public async ValueTask<long?> TakeAsync(NewKey key, SequenceRule newest, CancellationToken cancellationToken)
    {
        Entry entry = Get(key.Column, newest);
        NumberPool pool = entry.Pool;
        if (TryTake(pool, key) is { } ready)
            return ready;
        await entry.Drawing.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            long? number;
            while ((number = TryTake(pool, key)) is null)
            {
                long dropCount = pool.DropCount;
                NumberRun block = await _sequences
                    .TakeAsync(key.Column.Sequence, SequenceScope.Committed, pool.BlockSize, cancellationToken).ConfigureAwait(false);
                if (block.Count == 0)
                    return null;
                pool.IsNearEnd = newest.After(new SequenceState(block.Last, IsCalled: true)).Count <= NumberPool.NumbersMax;
                if (!pool.TryAdd(block, dropCount))
                    return block.First;
            }

            return number;
        }
        finally
        {
            entry.Drawing.Release();
        }
    }

    /// <summary>Drops the pool's numbers after a draw from the sequence itself, so that this node gives no earlier one.</summary>
    public void NoteDirectDraw(Sequence sequence) => _pools.GetValueOrDefault((sequence.Database.Number, sequence.Id))?.Pool.Drop();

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
        Basis basis = new(newest, _context.LockLease?.Current ?? 0);
        (uint, long) id = (key.Sequence.Database.Number, key.Sequence.Id);
        if (_pools.TryGetValue(id, out Entry? known) && known.Serves(basis, key.Table))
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

        return _pools.AddOrUpdate(id, static (_, now) => Entry.For(now.basis, now.Table),
            static (_, old, now) => old.Renew(now.basis, now.Table), (basis, key.Table));
    }

    // A pool that replaces another has only later numbers, unless the sequence was set back. So a transaction begins anew in it.
    private long? TryTake(NumberPool pool, NewKey key) => key.Row is null ? pool.TryTakeAfterAll() : pool.TryTake(
        PlaceOf(key.Column, key.Row), CollectionsMarshal.GetValueRefOrAddDefault(key.Store.PoolUses, pool, out _) ??= new PoolUse());

    private ParentPlace? PlaceOf(PooledKey key, SqlValue[] row)
    {
        if (key.Parent?.FindPlace(row) is not { } slot || _context.Router.Maps.Current is not { } map)
            return null;
        ShardRoute shard = map.Find(slot);
        return new ParentPlace(slot, shard.Slots,
            !key.IsWide ? NarrowAllowance : _context.Local?.FindLeader(shard.Shard) is null ? WideAllowance : LeaderAllowance);
    }
}
