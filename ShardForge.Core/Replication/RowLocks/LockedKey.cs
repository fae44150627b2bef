namespace ShardForge.Replication.RowLocks;

/// <summary>A key in a <see cref="RowLockTable"/>, with its holders and its queue. The table's lock guards all of these types.</summary>
internal sealed class LockedKey(byte[] key)
{
    public byte[] Key { get; } = key;

    public RowLockGrant? First { get; set; }

    public List<RowLockWaiter>? Waiters { get; set; }

    /// <summary>
    /// Whether an exclusive lock has ended without a new version, and nobody has locked the row since. PostgreSQL's tuple header then still
    /// shows that lock.
    /// </summary>
    public bool SeemsExclusive { get; set; }

    /// <summary>Whether a FOR SHARE that no holder conflicts with has to queue all the same, as it does in PostgreSQL.</summary>
    public bool QueuesShare(OperationId owner) => SeemsExclusive && FindGrant(owner) is null
        && Waiters?.Exists(waiter => waiter.Owner.Id != owner && waiter.Level.IsExclusive && FindGrant(waiter.Owner.Id) is null) == true;

    public RowLockGrant? FindGrant(OperationId owner)
    {
        RowLockGrant? grant = First;
        while (grant is not null && grant.Owner.Id != owner)
            grant = grant.Next;
        return grant;
    }

    public RowLockGrant? FindConflict(OperationId owner, RowLockLevel level)
    {
        RowLockGrant? grant = First;
        while (grant is not null && (grant.Owner.Id == owner || !grant.Level.ConflictsWith(level)))
            grant = grant.Next;
        return grant;
    }
}

/// <summary>One transaction's lock on one key.</summary>
internal sealed class RowLockGrant(LockedKey key, RowLockOwner owner, long number)
{
    public long Number { get; } = number;

    public LockedKey Key { get; } = key;

    public RowLockOwner Owner { get; } = owner;

    /// <summary>The granted level, which is none once the lock has been released.</summary>
    public RowLockLevel Level { get; set; }

    /// <summary>The value of <see cref="RowLockTable.LowerCount"/> after the last downgrade.</summary>
    public long LoweredAt { get; set; }

    /// <summary>Whether the holder's write of the key has reached the shard.</summary>
    public bool IsCommitting { get; set; }

    public RowLockGrant? Next { get; set; }
}

/// <summary>A transaction's place in the queue of a key.</summary>
internal sealed class RowLockWaiter(LockedKey key, RowLockOwner owner)
{
    public LockedKey Key { get; } = key;

    public RowLockOwner Owner { get; } = owner;

    public required RowLockItem Item { get; set; }

    public RowLockLevel Level => Item.Level;

    /// <summary>Completes when the waiter has the lock, has left the queue, or has to look at the row again.</summary>
    public required TaskCompletionSource Woken { get; set; }

    /// <summary>Whether all the holders that the waiter found at its arrival are gone, and it waits for a later one.</summary>
    public bool HasMetLaterHolder { get; set; }

    /// <summary>The waiter is waiting for the grants up to this number. It meets later ones when all of those are released.</summary>
    public long LastGrant { get; set; }

    public RowLockGrant? FindAwaited()
    {
        RowLockGrant? first = null;
        for (RowLockGrant? grant = Key.First; grant is not null; grant = grant.Next)
        {
            if (grant.Owner != Owner && grant.Level.ConflictsWith(Level) && (first is null || RankOf(grant).CompareTo(RankOf(first)) <= 0))
                first = grant;
        }

        return first;

        (bool, ulong) RankOf(RowLockGrant each) => (each.Number > LastGrant, each.Owner.Start.Value);
    }

    public IEnumerable<RowLockWaiter> WaitersAhead() => Level.Mode == RowLockMode.None || Key.FindGrant(Owner.Id) is not null ? []
        : Key.Waiters!.TakeWhile(ahead => ahead != this).Where(ahead => new RowLockLevel(ahead.Level.Mode).ConflictsWith(Level));
}

/// <summary>What one transaction holds and waits for in a shard.</summary>
internal sealed class RowLockOwner(OperationId id)
{
    public OperationId Id { get; } = id;

    public long HeardAt { get; set; }

    /// <summary>The start of the transaction, or zero if it has not asked this leader for a lock.</summary>
    public Timestamp Start { get; set; }

    /// <summary>
    /// The lowest request number that is still accepted. A lock request with a lower number arrived after its own release.
    /// </summary>
    public int NumberMin { get; set; }

    /// <summary>The highest number of a lock request. A release with a lower number has been overtaken by it.</summary>
    public int LastLockNumber { get; set; }

    public List<RowLockGrant> Grants { get; } = [];

    /// <summary>The new keys that the owner holds without a grant, among some that it has held in that way before.</summary>
    public List<byte[]>? NewKeys { get; set; }

    /// <summary>The number of new keys that the owner holds without a grant.</summary>
    public int NewKeyCount { get; set; }

    public HashSet<LockRun>? Runs { get; set; }

    /// <summary>The number of keys that the owner holds in its runs.</summary>
    public int RunKeyCount { get; set; }

    /// <summary>The number of new keys among those.</summary>
    public int NewRunKeyCount { get; set; }

    public bool HasLocks => Grants.Count > 0 || NewKeyCount > 0 || RunKeyCount > 0;

    /// <summary>The grants that stand for staged writes, each with its level without them and the write's sequence number.</summary>
    public List<(RowLockGrant Grant, RowLockLevel Without, ulong Sequence)>? Imposed { get; set; }

    public RowLockWaiter? Waiter { get; set; }
}
