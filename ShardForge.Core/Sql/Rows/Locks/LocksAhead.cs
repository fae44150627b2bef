using System.Diagnostics.CodeAnalysis;
using ShardForge.Replication;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions.Locks;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>Collects the locks that a transaction is about to take one after the other, and takes them in one round trip (R83).</summary>
/// <remarks>
/// The locks are listed in the order in which they will be needed, and the list ends before anything else that could wait. They are taken
/// all or none, without waiting. So a transaction never waits while it holds a lock that it would not hold in PostgreSQL. Used once.
/// </remarks>
internal sealed class LocksAhead(TransactionStore store, SessionSequences? sequences = null)
{
    /// <summary>The most rows whose locks are taken together.</summary>
    public const int RowsMax = 128;

    private readonly Dictionary<byte[], RowLockLevel> _levels = new(KeyComparer.Instance);
    private readonly List<RowLockItem> _items = [];
    private readonly Action _releaseTables = store.Tables!.SetSavepoint();
    private Dictionary<long, int>? _draws;
    private KeyDraws? _numbered;

    public TransactionStore Store => store;

    /// <summary>The number of row locks listed so far.</summary>
    public int Count => _items.Count + (_numbered?.Count ?? 0);

    /// <summary>Takes a table lock at once. Returns false if it would have to wait, which ends the list.</summary>
    public bool TryAdd(TableLock wanted) => store.Tables!.TryTakeAhead(wanted);

    /// <summary>Returns the number that the next listed call of a sequence will get, or null if that is not known yet.</summary>
    public long? PeekNumber(Sequence sequence)
    {
        int earlier = (_draws ??= []).GetValueOrDefault(sequence.StateId);
        _draws[sequence.StateId] = earlier + 1;
        return sequences?.PeekAhead(sequence, earlier);
    }

    /// <summary>Returns the number that a listed row will get from this node's pool, or null if that has to be filled first.</summary>
    /// <remarks>Numbers are used in the order in which they are drawn, so none is taken ahead of those that the request draws.</remarks>
    public long? PeekNumber(PooledKey key, SqlValue[] row) =>
        _numbered is not null || !TryAdd(new TableLock(key.Sequence.Id, TableLockMode.RowExclusive)) ? null
        : PeekNumber(key.Sequence) ?? sequences?.TryDrawAhead(new NewKey(key, row, store));

    /// <summary>Whether the lock request can itself draw the number for such a key. This takes the lock on the sequence.</summary>
    public bool CanDraw([NotNullWhen(true)] NumberedKey? key) =>
        key is not null && sequences?.IsServedWithLocks(key, store) == true && (_numbered?.Home ?? key.Table.Home) == key.Table.Home
        && TryAdd(new TableLock(key.Sequence.Id, TableLockMode.RowExclusive));

    /// <summary>Lists the lock on a key for which <see cref="CanDraw"/> holds.</summary>
    public void Add(NumberedKey key) => (_numbered ??= new KeyDraws(key.Table.Home)).Add(key);

    /// <summary>Lists a row lock. Returns false for an upgrade of a listed lock, which could wait and so ends the list.</summary>
    public bool TryAdd(Table table, RowLockItem item)
    {
        bool isListed = _levels.TryGetValue(item.Key, out RowLockLevel level);
        level = isListed ? level : store.Transaction.Rows.Find(item.Key).Level;

        // No other transaction sees a row that this one inserts, so its lock needs no upgrade.
        if (!store.Rows.IsLocked(table, item.Level) || level.Covers(item.Level) || level == RowLockLevel.Writer)
            return true;
        if (isListed)
            return false;
        _levels.Add(item.Key, item.Level);
        _items.Add(item);
        return true;
    }

    /// <summary>Takes the listed locks beside other work of the statement, which must lock no row. The table locks stay.</summary>
    public Task StartAsync(CancellationToken cancellationToken) =>
        Count == 0 ? Task.CompletedTask : store.Rows.TryLockAheadAsync([.. _items], draw: null, cancellationToken).AsTask();

    /// <summary>Takes the listed locks if there are more than the caller's next request would take anyway.</summary>
    public async ValueTask TakeAsync(int nextCount, CancellationToken cancellationToken)
    {
        KeyDraw? draw = _numbered?.ToRequest();
        bool isTaken = (draw is not null || Count > nextCount)
            && await store.Rows.TryLockAheadAsync([.. _items], draw, cancellationToken).ConfigureAwait(false);
        if (draw?.Numbers is { } numbers)
            _numbered!.Deliver(numbers, sequences!);
        if (!isTaken)
            Discard();
    }

    /// <summary>Releases the table locks of a list that is not taken.</summary>
    public void Discard() => _releaseTables();
}
