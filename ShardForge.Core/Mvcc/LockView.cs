using System.Buffers.Binary;

namespace ShardForge.Mvcc;

/// <summary>Writes and reads the bytes of a lock without copies. Fields and format: <see cref="LockRecord"/>.</summary>
internal readonly ref struct LockView
{
    private const byte Version = 1, ExplicitFlag = 1, DeleteFlag = 2, LifeFlag = 4;
    private const int FixedBytes = 1 + 1 + 8 + OperationId.Bytes + 8;

    public required Timestamp MinimumCommit { get; init; }

    public required OperationId Transaction { get; init; }

    public required Timestamp Start { get; init; }

    public required ReadOnlySpan<byte> Primary { get; init; }

    /// <summary>The transaction's secondary keys, encoded as a <see cref="KeyList"/>.</summary>
    public required ReadOnlySpan<byte> Others { get; init; }

    public required bool IsExplicit { get; init; }

    public required bool IsDelete { get; init; }

    public required ReadOnlySpan<byte> Value { get; init; }

    public required long LifeMilliseconds { get; init; }

    /// <summary>The encoded length of the lock.</summary>
    public int Bytes =>
        FixedBytes + SizedBytes.Length(Primary) + Others.Length + SizedBytes.Length(Value) + (LifeMilliseconds == 0 ? 0 : sizeof(long));

    /// <param name="target">A buffer of exactly <see cref="Bytes"/> bytes.</param>
    public void Write(Span<byte> target)
    {
        Invariant.Check(!IsDelete || Value.IsEmpty);        // Read would reject a lock that fails either check.
        Invariant.Check(LifeMilliseconds >= 0);
        target[0] = Version;
        target[1] = (byte)((IsExplicit ? ExplicitFlag : 0) | (IsDelete ? DeleteFlag : 0) | (LifeMilliseconds == 0 ? 0 : LifeFlag));
        BinaryPrimitives.WriteUInt64LittleEndian(target[2..], MinimumCommit.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(target[10..], Transaction.High);
        BinaryPrimitives.WriteUInt64LittleEndian(target[18..], Transaction.Low);
        BinaryPrimitives.WriteUInt64LittleEndian(target[26..], Start.Value);
        Span<byte> rest = target[FixedBytes..];
        SizedBytes.Write(ref rest, Primary);
        Others.CopyTo(rest);
        rest = rest[Others.Length..];
        SizedBytes.Write(ref rest, Value);
        if (LifeMilliseconds != 0)
            BinaryPrimitives.WriteInt64LittleEndian(rest, LifeMilliseconds);
        Invariant.Check(rest.Length == (LifeMilliseconds == 0 ? 0 : sizeof(long)));
    }

    /// <exception cref="InvalidDataException">The bytes are not a valid lock.</exception>
    public static LockView Read(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length < FixedBytes || bytes[0] != Version || (bytes[1] & ~(ExplicitFlag | DeleteFlag | LifeFlag)) != 0)
            throw WrongHead(bytes);
        ReadOnlySpan<byte> rest = bytes[FixedBytes..];
        ReadOnlySpan<byte> primary = SizedBytes.Take(ref rest), others = KeyList.Take(ref rest), value = SizedBytes.Take(ref rest);
        long lifeMilliseconds = (bytes[1] & LifeFlag) != 0 ? TakeLife(ref rest) : 0;
        bool isDelete = (bytes[1] & DeleteFlag) != 0;
        if (!rest.IsEmpty || (isDelete && value.Length > 0))
            throw TooLong(rest.Length + (isDelete ? value.Length : 0));
        return new LockView
        {
            MinimumCommit = new(BinaryPrimitives.ReadUInt64LittleEndian(bytes[2..])),
            Transaction = new(BinaryPrimitives.ReadUInt64LittleEndian(bytes[10..]), BinaryPrimitives.ReadUInt64LittleEndian(bytes[18..])),
            Start = new(BinaryPrimitives.ReadUInt64LittleEndian(bytes[26..])),
            Primary = primary,
            Others = others,
            IsExplicit = (bytes[1] & ExplicitFlag) != 0,
            IsDelete = isDelete,
            Value = value,
            LifeMilliseconds = lifeMilliseconds,
        };
    }

    /// <summary>Whether this lock equals a record in all but the value's bytes. Most locks of one prewrite can share one record.</summary>
    public bool IsDescribedBy(LockRecord other) =>
        Transaction == other.Transaction && MinimumCommit == other.MinimumCommit && Start == other.Start && IsExplicit == other.IsExplicit
        && IsDelete == (other.Value is null) && LifeMilliseconds == other.LifeMilliseconds && Primary.SequenceEqual(other.Primary)
        && Others.SequenceEqual(KeyList.Encode(other.SecondaryKeys));

    private static long TakeLife(scoped ref ReadOnlySpan<byte> source)
    {
        long life = source.Length < sizeof(long) ? 0 : BinaryPrimitives.ReadInt64LittleEndian(source);
        if (life <= 0)
            throw new InvalidDataException("A lock is corrupt: its value's time to live is missing or not positive.");
        source = source[sizeof(long)..];
        return life;
    }

    private static InvalidDataException WrongHead(ReadOnlySpan<byte> bytes) => new(bytes.Length < FixedBytes
        ? $"A lock is corrupt: it has {bytes.Length} bytes, and at least {FixedBytes} are needed."
        : $"Cannot read a lock of format version {bytes[0]} with flags 0x{bytes[1]:X2}; this build reads version {Version}.");

    private static InvalidDataException TooLong(int bytes) => new($"A lock is corrupt: it has {bytes} bytes too many.");
}
