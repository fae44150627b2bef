using System.Buffers.Binary;

namespace ShardForge.Mvcc;

/// <summary>How far a transaction with staged writes has come in one shard. The numbers are stored and must never change.</summary>
internal enum StagedPhase : byte
{
    /// <summary>The transaction is running. Reads ignore its writes, and writers treat them as row locks (R85).</summary>
    Open = 0,

    /// <summary>The transaction is committing. Its writes count as prewrite locks (R87).</summary>
    Prepared = 1,

    /// <summary>The transaction has committed, and the leader is turning its writes into versions (R89).</summary>
    Committed = 2,

    /// <summary>The record and the writes are to be removed. This phase is only sent, and never stored.</summary>
    Ended = 3,

    /// <summary>The transaction has rolled back, and the leader is deleting its writes in steps. The record has no ranges.</summary>
    Discarded = 4,
}

/// <summary>What one shard knows of a transaction that has staged writes (R84). Immutable.</summary>
/// <remarks><code>
/// key    | 10 | 06 | transaction id 16 | zeros 8 |                                                    little-endian
/// value  | version 1 | phase 1 | may begin 1 | id 16 | age 8 | round 8 | commit 8 | count 4 | (after 8 | last 8)... |
///        | reach 6, from version 2 on | (length varint | first key | length varint | end key)... |
/// </code>
/// The record is among the replica's local keys, so both halves of a split inherit it. Version 2 needs feature level 8.
/// </remarks>
internal sealed record StagedTransaction
{
    private const byte Version = 1, VersionWithReach = 2, LocalNumber = 6;
    private const int FixedBytes = 3 + OperationId.Bytes + 24 + 4;

    private static readonly byte[] s_noPrimary = NamespaceKey.Create(KeyNamespace.System, "staged\0"u8, default);

    public static KeyRange RecordKeys { get; } = KeyRange.Prefix(new[] { (byte)KeySpace.ReplicaLocal, LocalNumber });

    public required OperationId Id { get; init; }

    public required StagedPhase Phase { get; init; }

    /// <summary>The transaction's age (R20).</summary>
    public Timestamp Age { get; init; }

    /// <summary>Counts the changes of the record, so that a delayed request cannot undo a later one.</summary>
    public long Round { get; init; }

    /// <summary>Whether a shard without a record may start one. Otherwise it has rolled the transaction back.</summary>
    public bool MayBegin { get; init; }

    /// <summary>The commit timestamp or, while the transaction is prepared, a lower bound of it.</summary>
    public Timestamp Commit { get; init; }

    /// <summary>Ascending, disjoint ranges that contain all staged keys. After the commit, only those that are not versions yet.</summary>
    public IReadOnlyList<KeyRange> Ranges { get; init; } = [];

    /// <summary>The ascending, disjoint ranges (After, Last] of sequence numbers that savepoints have rolled back (R86).</summary>
    public IReadOnlyList<(ulong After, ulong Last)> RolledBack { get; init; } = [];

    /// <summary>The reach as of this round, or null if the transaction ends in all shards, as those below feature level 8 do.</summary>
    public StagedReach? Reach { get; init; }

    /// <summary>Whether a read at this timestamp may have to see the writes.</summary>
    public bool Affects(Timestamp readAt) => Phase is StagedPhase.Prepared or StagedPhase.Committed && Commit <= readAt;

    public bool Covers(ReadOnlySpan<byte> key) =>
        FirstEndingAfter(key) is var at && at < Ranges.Count && Ranges[at].Start.Span.SequenceCompareTo(key) <= 0;

    public bool Overlaps(KeyRange range) => NamespaceKey.NamespaceOf(range.Start.Span) == KeyNamespace.Tables && !range.IsEmpty
        && FirstEndingAfter(range.Start.Span) is var at && at < Ranges.Count
        && (!range.HasEnd || Ranges[at].Start.Span.SequenceCompareTo(range.End.Span) < 0);

    /// <summary>Returns the highest sequence number up to the given one that has not been rolled back.</summary>
    public ulong LiveAtOrBelow(ulong sequence)
    {
        for (int i = RolledBack.Count - 1; i >= 0 && RolledBack[i].Last >= sequence; i--)
            sequence = Math.Min(sequence, RolledBack[i].After);
        return sequence;
    }

    /// <summary>Returns the next round's record, without the keys before the given one.</summary>
    public StagedTransaction From(byte[] key) => this with
    {
        Round = Round + 1,
        Ranges = [.. Ranges.Skip(FirstEndingAfter(key)).Select(range => range.Contains(key) ? KeyRange.Between(key, range.End) : range)],
    };

    /// <summary>Returns the next round's record, without the keys of a range that has an end. It has ended if no key is left.</summary>
    public StagedTransaction Without(KeyRange erased)
    {
        List<KeyRange> left = [];
        foreach (KeyRange range in Ranges)
        {
            if (range.Start.Span.SequenceCompareTo(erased.Start.Span) < 0)
                left.Add(range.End.Span.SequenceCompareTo(erased.Start.Span) <= 0 ? range : KeyRange.Between(range.Start, erased.Start));
            if (range.End.Span.SequenceCompareTo(erased.End.Span) > 0)
                left.Add(range.Start.Span.SequenceCompareTo(erased.End.Span) >= 0 ? range : KeyRange.Between(erased.End, range.End));
        }
        return this with { Round = Round + 1, Ranges = left, Phase = left.Count == 0 ? StagedPhase.Ended : Phase };
    }

    /// <summary>Describes one of the staged writes as a prewrite lock, for the code that waits for locks or reads through them.</summary>
    public LockRecord ToLock(StagedWrite write) => new()
    {
        Transaction = Id,
        Start = Age,
        MinimumCommit = Phase == StagedPhase.Open ? Age : Commit,
        CommittedAt = Phase == StagedPhase.Committed ? Commit : default,
        Primary = s_noPrimary,
        Value = write.IsDelete ? null : write.Value.ToArray(),
        LifeMilliseconds = write.LifeMilliseconds,
    };

    /// <summary>Whether a lock came from <see cref="ToLock"/>. It has no primary to ask: the shard itself learns the outcome.</summary>
    public static bool IsStaged(LockRecord met) => met.Primary.AsSpan().SequenceEqual(s_noPrimary);

    public static bool IsRecordKey(ReadOnlySpan<byte> engineKey) => engineKey is [(byte)KeySpace.ReplicaLocal, LocalNumber, ..];

    public static OperationId IdOf(ReadOnlySpan<byte> recordKey) => ReadId(recordKey[2..]);

    public byte[] RecordKey()
    {
        byte[] key = new byte[2 + OperationId.Bytes + MvccKey.SuffixBytes];
        (key[0], key[1]) = ((byte)KeySpace.ReplicaLocal, LocalNumber);
        WriteNumbers(key.AsSpan(2), Id.High, Id.Low);
        return key;
    }

    public byte[] Encode()
    {
        byte[] reach = Reach?.Encode() ?? [];
        byte[] bytes = new byte[FixedBytes + (16 * RolledBack.Count) + reach.Length
            + Ranges.Sum(static range => SizedBytes.Length(range.Start.Span) + SizedBytes.Length(range.End.Span))];
        (bytes[0], bytes[1], bytes[2]) = (Reach is null ? Version : VersionWithReach, (byte)Phase, MayBegin ? (byte)1 : (byte)0);
        Span<byte> rest = WriteNumbers(bytes.AsSpan(3), Id.High, Id.Low, Age.Value, (ulong)Round, Commit.Value);
        BinaryPrimitives.WriteInt32LittleEndian(rest, RolledBack.Count);
        rest = rest[4..];
        foreach ((ulong after, ulong last) in RolledBack)
            rest = WriteNumbers(rest, after, last);
        reach.CopyTo(rest);
        rest = rest[reach.Length..];
        foreach (KeyRange range in Ranges)
        {
            SizedBytes.Write(ref rest, range.Start.Span);
            SizedBytes.Write(ref rest, range.End.Span);
        }
        return bytes;
    }

    /// <exception cref="InvalidDataException">The bytes are not a valid record.</exception>
    public static StagedTransaction Decode(ReadOnlySpan<byte> bytes)
    {
        int reachBytes = bytes is [VersionWithReach, ..] ? StagedReach.Bytes : 0;
        if (bytes.Length < FixedBytes + reachBytes || bytes[0] is not (Version or VersionWithReach)
            || bytes[1] > (byte)StagedPhase.Discarded
            || BinaryPrimitives.ReadUInt32LittleEndian(bytes[(FixedBytes - 4)..]) > (bytes.Length - FixedBytes - reachBytes) / 16)
        {
            throw new InvalidDataException(
                $"Invalid record of staged writes ({bytes.Length} bytes); this build reads versions {Version} and {VersionWithReach}.");
        }

        (ulong, ulong)[] rolledBack = new (ulong, ulong)[BinaryPrimitives.ReadInt32LittleEndian(bytes[(FixedBytes - 4)..])];
        ReadOnlySpan<byte> rest = bytes[FixedBytes..];
        for (int i = 0; i < rolledBack.Length; i++, rest = rest[16..])
            rolledBack[i] = (BinaryPrimitives.ReadUInt64LittleEndian(rest), BinaryPrimitives.ReadUInt64LittleEndian(rest[8..]));
        StagedReach? reach = reachBytes > 0 ? StagedReach.Read(rest) : null;
        rest = rest[reachBytes..];
        List<KeyRange> ranges = [];
        while (!rest.IsEmpty)
            ranges.Add(KeyRange.Between(SizedBytes.Take(ref rest).ToArray(), SizedBytes.Take(ref rest).ToArray()));
        return new StagedTransaction
        {
            Phase = (StagedPhase)bytes[1],
            MayBegin = bytes[2] != 0,
            Id = ReadId(bytes[3..]),
            Age = new(BinaryPrimitives.ReadUInt64LittleEndian(bytes[19..])),
            Round = BinaryPrimitives.ReadInt64LittleEndian(bytes[27..]),
            Commit = new(BinaryPrimitives.ReadUInt64LittleEndian(bytes[35..])),
            RolledBack = rolledBack,
            Ranges = ranges,
            Reach = reach,
        };
    }

    private int FirstEndingAfter(ReadOnlySpan<byte> key)
    {
        int low = 0;
        for (int high = Ranges.Count; low < high;)
        {
            int middle = (low + high) >>> 1;
            (low, high) = Ranges[middle].End.Span.SequenceCompareTo(key) <= 0 ? (middle + 1, high) : (low, middle);
        }
        return low;
    }

    private static OperationId ReadId(ReadOnlySpan<byte> bytes) =>
        new(BinaryPrimitives.ReadUInt64LittleEndian(bytes), BinaryPrimitives.ReadUInt64LittleEndian(bytes[8..]));

    private static Span<byte> WriteNumbers(Span<byte> target, params ReadOnlySpan<ulong> numbers)
    {
        for (int i = 0; i < numbers.Length; i++)
            BinaryPrimitives.WriteUInt64LittleEndian(target[(8 * i)..], numbers[i]);
        return target[(8 * numbers.Length)..];
    }
}
