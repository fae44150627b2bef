namespace ShardForge.Mvcc;

/// <summary>The durable lock, with the new value, that a prewrite leaves on a key until its transaction is resolved (R14).</summary>
/// <remarks><code>
/// lock | version 1 | flags 1 | minimum commit timestamp 8 | transaction id 16 | start 8 | primary length varint | primary |
///      | others count varint | (length varint | key)... | value length varint | value | life 8 if HasLife |        little-endian
///   flags  bit 0 IsExplicit (R16), bit 1 IsDelete: no value, bit 2 HasLife; bits 3-7 must be 0
///   minimum commit timestamp  M of R06 for this key; never changes
///   start   the transaction's age: the first oracle timestamp of its call, kept across retries (R20)
///   others  the transaction's other keys, in the primary's lock only
///   life    milliseconds from the commit to the value's expiry (R27); written only once the cluster's feature level allows it
/// </code>
/// Versions of the format: 1 (this one).
/// </remarks>
internal sealed record LockRecord
{
    /// <summary>The minimum commit timestamp (M): the transaction commits at or above it.</summary>
    public required Timestamp MinimumCommit { get; init; }

    public required OperationId Transaction { get; init; }

    /// <summary>The transaction's age (R20): the oracle timestamp of its first attempt, which retries keep.</summary>
    public required Timestamp Start { get; init; }

    /// <summary>The primary key of the transaction, where its commit or abort is decided.</summary>
    public required byte[] Primary { get; init; }

    /// <summary>The transaction's other keys; empty in every lock but the primary's.</summary>
    public IReadOnlyList<byte[]> SecondaryKeys { get; init; } = [];

    /// <summary>Whether only a written decision commits the transaction. Recovery never infers a commit from its locks (R16).</summary>
    public bool IsExplicit { get; init; }

    /// <summary>The value to write, or null if the transaction deletes the key.</summary>
    public byte[]? Value { get; init; }

    /// <summary>The value's time to live, counted from the commit (R27), or 0 if it never expires.</summary>
    public long LifeMilliseconds { get; init; }

    /// <summary>For a staged write that stands in for a lock: its commit timestamp, if it has one. This is never encoded.</summary>
    public Timestamp CommittedAt { get; init; }

    /// <summary>
    /// The value that a read at <paramref name="moment"/> sees, given that the transaction committed at or before that timestamp.
    /// </summary>
    public byte[]? ValueAt(Timestamp moment, Timestamp commit) =>
        LifeMilliseconds == 0 || moment < VersionHeader.ExpiryAfter(commit, LifeMilliseconds) ? Value : null;

    /// <summary>Returns the lock with its value emptied, which is all that other transactions need to know.</summary>
    public LockRecord WithoutValue() => Value is null or { Length: 0 } ? this : this with { Value = [] };

    /// <summary>Whether a transaction is older than a lock's owner, and so may wait for it (R20). The id breaks ties.</summary>
    public static bool IsOlder(Timestamp start, OperationId id, LockRecord other) =>
        start != other.Start ? start < other.Start : (id.High, id.Low).CompareTo((other.Transaction.High, other.Transaction.Low)) < 0;

    public byte[] Encode()
    {
        LockView view = new()
        {
            MinimumCommit = MinimumCommit,
            Transaction = Transaction,
            Start = Start,
            Primary = Primary,
            Others = KeyList.Encode(SecondaryKeys),
            IsExplicit = IsExplicit,
            IsDelete = Value is null,
            Value = Value,
            LifeMilliseconds = LifeMilliseconds,
        };
        byte[] target = new byte[view.Bytes];
        view.Write(target);
        return target;
    }

    /// <param name="bytes">An encoded lock.</param>
    /// <param name="withValue">False to drop the value, as <see cref="WithoutValue"/> does.</param>
    /// <exception cref="InvalidDataException">The bytes are not a valid lock.</exception>
    public static LockRecord Decode(ReadOnlySpan<byte> bytes, bool withValue = true)
    {
        LockView view = LockView.Read(bytes);
        return new LockRecord
        {
            MinimumCommit = view.MinimumCommit,
            Transaction = view.Transaction,
            Start = view.Start,
            Primary = view.Primary.ToArray(),
            SecondaryKeys = KeyList.Decode(view.Others),
            IsExplicit = view.IsExplicit,
            Value = view.IsDelete ? null : withValue ? view.Value.ToArray() : [],
            LifeMilliseconds = view.LifeMilliseconds,
        };
    }
}
