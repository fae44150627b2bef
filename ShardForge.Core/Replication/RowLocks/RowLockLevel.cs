using System.Runtime.InteropServices;

namespace ShardForge.Replication.RowLocks;

/// <summary>PostgreSQL's four row lock modes, from the weakest to the strongest. The numbers are on the wire.</summary>
internal enum RowLockMode : byte
{
    None = 0,
    KeyShare = 1,
    Share = 2,
    NoKeyUpdate = 3,
    Update = 4,
}

/// <summary>What a transaction holds, or asks for, on the key of a row or of a unique index entry.</summary>
/// <remarks><paramref name="Writes"/> says that the transaction changes the key and does not only lock it. An INSERT waits for writers
/// alone: a duplicate of a row that is locked FOR UPDATE fails at once, and a duplicate of a row that is being deleted waits.</remarks>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct RowLockLevel(RowLockMode Mode, bool Writes = false)
{
    private const byte WritesFlag = 8, FollowsUpdateFlag = 16, Flags = WritesFlag | FollowsUpdateFlag;

    /// <summary>
    /// Whether the mode FOR UPDATE was taken after the holder had updated the row, and so is on a version that others cannot see (R45).
    /// </summary>
    public bool FollowsUpdate { get; init; }

    /// <summary>The level for a new row, and for an entry of a unique index. It conflicts with other writers only.</summary>
    public static RowLockLevel Writer => new(RowLockMode.None, Writes: true);

    public bool IsNone => this == default;

    /// <summary>Whether the mode keeps out all other updates and deletes, so that the holder may write without telling (R94).</summary>
    public bool IsExclusive => Mode >= RowLockMode.NoKeyUpdate;

    public byte Encoded => (byte)((byte)Mode | (Writes ? WritesFlag : 0) | (FollowsUpdate ? FollowsUpdateFlag : 0));

    public static RowLockLevel Decode(byte encoded) => (encoded & ~Flags) <= (byte)RowLockMode.Update
        ? new((RowLockMode)(encoded & ~Flags), (encoded & WritesFlag) != 0) { FollowsUpdate = (encoded & FollowsUpdateFlag) != 0 }
        : throw new InvalidDataException($"A row lock has the unknown mode {encoded}.");

    /// <summary>Two modes conflict exactly when their numbers add up to more than four, which gives PostgreSQL's conflict table.</summary>
    public bool ConflictsWith(RowLockLevel other) => (int)Mode + (int)other.Mode > (int)RowLockMode.Update || (Writes && other.Writes);

    public bool Covers(RowLockLevel other) => Mode >= other.Mode && (Writes || !other.Writes);

    /// <summary>Whether the holder may have another level without having asked the leader for it.</summary>
    public bool Allows(RowLockLevel other) => Mode >= other.Mode && (Writes || IsExclusive || !other.Writes);

    public RowLockLevel With(RowLockLevel other) => new(Mode > other.Mode ? Mode : other.Mode, Writes || other.Writes)
    {
        FollowsUpdate = FollowsUpdate || other.FollowsUpdate,
    };
}

/// <summary>When a granted lock is kept, which depends on whether its key has a value. The numbers are on the wire.</summary>
internal enum RowLockKeep : byte
{
    /// <summary>
    /// The lock is kept if the key has a committed value, as UPDATE, DELETE and locking clauses need. Any other key is neither waited for
    /// nor locked.
    /// </summary>
    IfPresent = 0,

    /// <summary>The lock is kept if the key has no value, as INSERT needs. A duplicate key stays unlocked.</summary>
    IfAbsent = 1,

    Always = 2,

    /// <summary>The request only waits for the holders and reads the key.</summary>
    Never = 3,
}

/// <summary>The lock requested on one key of a <see cref="RowLockRequest"/>.</summary>
internal readonly record struct RowLockItem(byte[] Key, RowLockLevel Level, RowLockKeep Keep)
{
    /// <summary>
    /// The level that the transaction held before. A lock that is not kept reverts to it, which makes the request idempotent.
    /// </summary>
    public RowLockLevel Held { get; init; }

    /// <summary>Whether a blocked request is to report a version that is newer than its snapshot, in place of waiting (R45).</summary>
    public bool ReportsNewer { get; init; }

    /// <summary>Zero, unless a standing lock may answer this KEY SHARE request, or is asked for with it (R292).</summary>
    /// <remarks>A node uses a standing lock only for the value that it has asked with. The value does not reach the leader.</remarks>
    public int Standing { get; init; }

    public bool IsKeptFor(bool isPresent) =>
        Keep == RowLockKeep.Always || Keep == (isPresent ? RowLockKeep.IfPresent : RowLockKeep.IfAbsent);
}

/// <summary>A lock that a transaction's own node reports to a new leader.</summary>
/// <remarks><paramref name="WaitingSince"/> is zero for a lock that is held. Otherwise it orders the transactions that wait.</remarks>
internal readonly record struct ReportedRowLock(OperationId Transaction, byte[] Key, RowLockLevel Level, Timestamp WaitingSince)
{
    /// <summary>A wait is restored without its details, which the transaction's next request brings.</summary>
    public RowLockItem Item => new(Key, Level, RowLockKeep.Always);
}
