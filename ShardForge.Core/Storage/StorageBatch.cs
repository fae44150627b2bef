using System.Buffers;
using System.Runtime.CompilerServices;
using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>
/// A write batch: puts, deletes and range deletes that an engine applies in order and atomically. Reusable; not thread-safe.
/// </summary>
/// <remarks>
/// A key has at most 64 KiB and a value at most 64 MiB; a larger one throws <see cref="LimitExceededException"/>. The encoding is:
/// <code>
/// batch  | operation | operation | ...
/// put    | 1 | key length varint | value length varint | key | value |
/// delete | 2 | key length varint | key |
/// range  | 3 | start length varint | end length varint | start | end |     start inclusive, end exclusive, never empty
/// </code>
/// Raft entries and write-ahead log records contain these bytes unchanged, and carry the format version (currently 1).
/// </remarks>
/// <example>
/// <code>
/// StorageBatch batch = new();
/// batch.Put("a"u8, "1"u8);
/// batch.Delete("b"u8);
/// await engine.WriteAsync(batch);
/// </code>
/// </example>
public sealed class StorageBatch
{
    internal const int KeyBytesMax = 64 * 1024, ValueBytesMax = 64 * 1024 * 1024;

    private byte[] _buffer = [];
    private int _length;

    /// <summary>The number of operations in the batch.</summary>
    public int Count { get; private set; }

    /// <summary>The encoded operations, valid until the batch next changes.</summary>
    internal ReadOnlySpan<byte> Encoded => _buffer.AsSpan(0, _length);

    internal ReadOnlyMemory<byte> EncodedMemory => _buffer.AsMemory(0, _length);

    /// <summary>Adds a put, which inserts or overwrites a key. The key and value are copied.</summary>
    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => value.CopyTo(PutBlank(key, value.Length));

    /// <summary>Adds a put and returns the space for its value, which the caller must fill before the batch next changes.</summary>
    internal Span<byte> PutBlank(scoped ReadOnlySpan<byte> key, int valueBytes)
    {
        StorageArguments.CheckKey(key);
        StorageArguments.CheckValue(valueBytes);
        Span<byte> target = Reserve(1 + (2 * Varint.Bytes32Max) + key.Length + valueBytes);
        target[0] = (byte)StorageOperationKind.Put;
        int at = 1;
        at += Varint.Write(target[at..], (uint)key.Length);
        at += Varint.Write(target[at..], (uint)valueBytes);
        key.CopyTo(target[at..]);
        Advance(at + key.Length + valueBytes);
        return target.Slice(at + key.Length, valueBytes);
    }

    /// <summary>Adds a delete of a key. The key need not exist.</summary>
    public void Delete(ReadOnlySpan<byte> key)
    {
        StorageArguments.CheckKey(key);
        Span<byte> target = Reserve(1 + Varint.Bytes32Max + key.Length);
        target[0] = (byte)StorageOperationKind.Delete;
        int at = 1;
        at += Varint.Write(target[at..], (uint)key.Length);
        key.CopyTo(target[at..]);
        Advance(at + key.Length);
    }

    /// <summary>
    /// Adds a range delete of all keys from the start (inclusive) to the end (exclusive). An empty or inverted range adds nothing.
    /// </summary>
    public void DeleteRange(ReadOnlySpan<byte> startInclusive, ReadOnlySpan<byte> endExclusive)
    {
        StorageArguments.CheckBound(startInclusive);
        StorageArguments.CheckBound(endExclusive);
        if (startInclusive.SequenceCompareTo(endExclusive) >= 0)
            return;
        Span<byte> target = Reserve(1 + (2 * Varint.Bytes32Max) + startInclusive.Length + endExclusive.Length);
        target[0] = (byte)StorageOperationKind.DeleteRange;
        int at = 1;
        at += Varint.Write(target[at..], (uint)startInclusive.Length);
        at += Varint.Write(target[at..], (uint)endExclusive.Length);
        startInclusive.CopyTo(target[at..]);
        endExclusive.CopyTo(target[(at + startInclusive.Length)..]);
        Advance(at + startInclusive.Length + endExclusive.Length);
    }

    /// <summary>Removes all operations and keeps the buffer for reuse.</summary>
    public void Clear()
    {
        _length = 0;
        Count = 0;
    }

    /// <summary>Removes all operations, and releases the buffer if it has grown beyond the given size.</summary>
    internal void Clear(int bytesMax)
    {
        Clear();
        if (_buffer.Length > bytesMax)
            _buffer = [];
    }

    /// <summary>Creates an empty batch that uses the caller's buffer until it outgrows it.</summary>
    internal static StorageBatch Over(byte[] buffer) => new() { _buffer = buffer };

    /// <summary>Reads the operations in their order.</summary>
    internal StorageBatchReader GetReader() => new(Encoded);

    /// <summary>Validates an encoded batch and appends its operations.</summary>
    internal void Append(ReadOnlySpan<byte> encoded)
    {
        int count = 0;
        StorageBatchReader reader = new(encoded);
        while (reader.MoveNext())
            count++;
        encoded.CopyTo(Reserve(encoded.Length));
        _length += encoded.Length;
        Count += count;
    }

    private Span<byte> Reserve(int bytes)
    {
        if (_buffer.Length - _length < bytes)
            Array.Resize(ref _buffer, (int)Math.Min(Array.MaxLength, Math.Max((long)_length + bytes, Math.Max(256, 2L * _buffer.Length))));
        return _buffer.AsSpan(_length);
    }

    private void Advance(int bytes)
    {
        _length += bytes;
        Count++;
        Invariant.Check(_length <= _buffer.Length);
    }
}

internal enum StorageOperationKind : byte
{
    None = 0,
    Put = 1,
    Delete = 2,
    DeleteRange = 3,
}

/// <summary>
/// Iterates over the operations of an encoded batch. Malformed bytes throw <see cref="InvalidDataException"/>: the enclosing checksum has
/// passed, so they were written incorrectly.
/// </summary>
internal ref struct StorageBatchReader(ReadOnlySpan<byte> encoded)
{
    private ReadOnlySpan<byte> _rest = encoded;

    public StorageOperationKind Kind { get; private set; }

    /// <summary>The key, or the start of a range delete.</summary>
    public ReadOnlySpan<byte> Key { get; private set; }

    /// <summary>The value, or the exclusive end of a range delete.</summary>
    public ReadOnlySpan<byte> Value { get; private set; }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool MoveNext()
    {
        if (_rest.IsEmpty)
            return false;
        Kind = (StorageOperationKind)_rest[0];
        int at = 1;
        if (Kind is < StorageOperationKind.Put or > StorageOperationKind.DeleteRange)
            throw UnknownKind(_rest[0]);
        uint keyBytes = Read(ref at);
        uint valueBytes = Kind == StorageOperationKind.Delete ? 0 : Read(ref at);
        if (keyBytes + (ulong)valueBytes > (ulong)(_rest.Length - at))
            throw new InvalidDataException("A storage batch ends inside an operation.");
        Key = _rest.Slice(at, (int)keyBytes);
        Value = _rest.Slice(at + (int)keyBytes, (int)valueBytes);
        _rest = _rest[(at + (int)keyBytes + (int)valueBytes)..];
        return true;
    }

    private static InvalidDataException UnknownKind(byte kind) => new($"Unknown operation kind {kind} in a storage batch.");

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private readonly uint Read(ref int at)
    {
        if (!Varint.TryRead(_rest[at..], out uint number, out int bytes))
            throw new InvalidDataException("A storage batch ends inside a length.");
        at += bytes;
        return number;
    }
}
