namespace ShardForge.Mvcc;

/// <summary>The first byte of every engine key of a replica, which says what kind of record is stored under the key.</summary>
/// <remarks>
/// The numbers are stored and must never change; the gaps leave room to sort a new space between two others. A split moves all records of a
/// user key, so every space but the first is ordered by user key. A build refuses reserved bytes that it does not know.
/// </remarks>
internal enum KeySpace : byte
{
    None = 0,

    /// <summary>Replica-local state, such as the applied index and the history limit. See <c>ReplicaStateRecord</c>.</summary>
    ReplicaLocal = 0x10,

    /// <summary>Locks of undecided transactions, one per user key: <see cref="LockRecord"/>.</summary>
    Lock = 0x20,

    /// <summary>Writes of large transactions that are not versions yet, by transaction: <see cref="StagedKey"/> (R84).</summary>
    Staged = 0x28,

    /// <summary>Rollback marks, transaction decisions and request results: <see cref="OperationRecord"/> (R18).</summary>
    Operation = 0x30,

    /// <summary>Reserved for range tombstones (R25), which must sort before the versions that they hide.</summary>
    VersionRangeTombstone = 0x3C,

    /// <summary>Versions of user keys: <see cref="VersionHeader"/>.</summary>
    Version = 0x40,

    /// <summary>Prefix of the lock, operation and version spaces of every <see cref="KeyNamespace"/> other than the user's.</summary>
    Namespace = 0x80,
}
