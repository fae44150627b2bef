namespace ShardForge.Mvcc;

/// <summary>A prewritten key of an undecided transaction (R14): what lies in the space of locks.</summary>
/// <remarks><code>
/// lock | version 1 | flags 1 | minimum commit timestamp 8 | transaction id 16 | start 8 | primary length varint | primary |
///      | others count varint | (length varint | key)... | value length varint | value | life 8 if HasLife |        little-endian
///   flags  bit 0 IsExplicit (R16), bit 1 IsDelete: no value, bit 2 HasLife; bits 3-7 must be 0
///   minimum commit timestamp  M of R06 for this key; never changes
///   start   the transaction's age: the first oracle timestamp of its call, kept when it is run again (R20)
///   others  the transaction's other keys, in the primary's lock only
///   life    milliseconds from the commit to the value's expiry (R27); only where the cluster has the feature level for it
/// </code>
/// Versions of the format: 1 (this one).</remarks>
internal sealed record LockRecord
{
    /// <summary>M: the transaction commits at this or above.</summary>
    public required Timestamp MinimumCommit { get; init; }

    public required OperationId Transaction { get; init; }

    /// <summary>The transaction's age (R20): the first oracle timestamp of its call, over all of its runs.</summary>
    public required Timestamp Start { get; init; }

    /// <summary>The key at which the transaction is decided.</summary>
    public required byte[] Primary { get; init; }

    /// <summary>The transaction's other keys; empty in every lock but the primary's.</summary>
    public IReadOnlyList<byte[]> Others { get; init; } = [];

    /// <summary>Never inferred as committed (R16).</summary>
    public bool IsExplicit { get; init; }

    /// <summary>What the key will hold; null: it will be deleted.</summary>
    public byte[]? Value { get; init; }

    /// <summary>From the commit to the value's expiry (R27); 0: it stays.</summary>
    public long LifeMilliseconds { get; init; }

    /// <summary>What the key holds at a timestamp if the transaction is committed at C, at or below it.</summary>
    public byte[]? ValueAt(Timestamp moment, Timestamp commit) =>
        LifeMilliseconds == 0 || moment < VersionHeader.ExpiryAfter(commit, LifeMilliseconds) ? Value : null;

    /// <summary>What others need to know of it.</summary>
    public LockRecord WithoutValue() => Value is null or { Length: 0 } ? this : this with { Value = [] };

    /// <summary>R20: the older one may wait for the other. No two transactions are the same age.</summary>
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
            Others = KeyList.Encode(Others),
            IsExplicit = IsExplicit,
            IsDelete = Value is null,
            Value = Value,
            LifeMilliseconds = LifeMilliseconds,
        };
        byte[] target = new byte[view.Bytes];
        view.Write(target);
        return target;
    }

    /// <param name="bytes">A lock.</param>
    /// <param name="withValue">False: as <see cref="WithoutValue"/> would leave it.</param>
    /// <exception cref="InvalidDataException">Not what <see cref="Encode"/> writes.</exception>
    public static LockRecord Decode(ReadOnlySpan<byte> bytes, bool withValue = true)
    {
        LockView view = LockView.Read(bytes);
        return new LockRecord
        {
            MinimumCommit = view.MinimumCommit,
            Transaction = view.Transaction,
            Start = view.Start,
            Primary = view.Primary.ToArray(),
            Others = KeyList.Decode(view.Others),
            IsExplicit = view.IsExplicit,
            Value = view.IsDelete ? null : withValue ? view.Value.ToArray() : [],
            LifeMilliseconds = view.LifeMilliseconds,
        };
    }
}
