namespace ShardForge;

/// <summary>Number of a shard and of its Raft group. 0 is the metadata group; shards count from 1.</summary>
internal readonly record struct ShardId(int Value) : IComparable<ShardId>
{
    public static ShardId Metadata => default;
    public int CompareTo(ShardId other) => Value.CompareTo(other.Value);
    public override string ToString() => $"{Value:D4}";
}

/// <summary>The id of one replica of a Raft group. It is unique in the cluster and never reused (R29); 0 means no replica.</summary>
internal readonly record struct ReplicaId(ulong Value) : IComparable<ReplicaId>
{
    public bool IsNone => Value == 0;
    public int CompareTo(ReplicaId other) => Value.CompareTo(other.Value);
    public override string ToString() => $"r{Value}";
}

/// <summary>Term of a Raft group.</summary>
internal readonly record struct Term(long Value) : IComparable<Term>
{
    public int CompareTo(Term other) => Value.CompareTo(other.Value);
    public static bool operator <(Term left, Term right) => left.Value < right.Value;
    public static bool operator >(Term left, Term right) => left.Value > right.Value;
    public static bool operator <=(Term left, Term right) => left.Value <= right.Value;
    public static bool operator >=(Term left, Term right) => left.Value >= right.Value;
    public override string ToString() => $"{Value}";
}

/// <summary>An index in the log of a Raft group. The first entry has index 1, and 0 is the position before it.</summary>
internal readonly record struct LogIndex(long Value) : IComparable<LogIndex>
{
    public LogIndex Next => new(Value + 1);
    public LogIndex Previous => new(Value - 1);
    public int CompareTo(LogIndex other) => Value.CompareTo(other.Value);
    public static bool operator <(LogIndex left, LogIndex right) => left.Value < right.Value;
    public static bool operator >(LogIndex left, LogIndex right) => left.Value > right.Value;
    public static bool operator <=(LogIndex left, LogIndex right) => left.Value <= right.Value;
    public static bool operator >=(LogIndex left, LogIndex right) => left.Value >= right.Value;
    public override string ToString() => $"{Value}";
}

/// <summary>Version of the shard map; a shard's epoch increases with every change of its range or replicas.</summary>
internal readonly record struct Epoch(ulong Value) : IComparable<Epoch>
{
    public int CompareTo(Epoch other) => Value.CompareTo(other.Value);
    public static bool operator <(Epoch left, Epoch right) => left.Value < right.Value;
    public static bool operator >(Epoch left, Epoch right) => left.Value > right.Value;
    public static bool operator <=(Epoch left, Epoch right) => left.Value <= right.Value;
    public static bool operator >=(Epoch left, Epoch right) => left.Value >= right.Value;
    public override string ToString() => $"{Value}";
}

/// <summary>The random 128-bit id of a transaction or request (R14, R22); 0 means no id.</summary>
internal readonly record struct OperationId(ulong High, ulong Low)
{
    public const int Bytes = 16;
    public bool IsNone => High == 0 && Low == 0;
    public override string ToString() => $"{High:x16}{Low:x16}";

    public Guid ToGuid()
    {
        Span<byte> bytes = stackalloc byte[Bytes];
        System.Buffers.Binary.BinaryPrimitives.WriteUInt128BigEndian(bytes, new UInt128(High, Low));
        return new Guid(bytes, bigEndian: true);
    }
}
