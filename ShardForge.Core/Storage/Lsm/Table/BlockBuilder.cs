using System.Buffers.Binary;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>
/// Builds one SSTable block of sorted, prefix-compressed entries. Data, index, range-tombstone and property blocks all have this format.
/// </summary>
/// <remarks>
/// <code>
/// block    | entry ... | trailers | restarts | hash index | tail 16 |                       little-endian
/// entry    | shared varint | own varint | value bytes varint | own key bytes | value |
///   shared   the length of the longest prefix shared with the preceding restart key; searches rely on it being the longest. Every
///            restart interval begins with an entry that has 0. So an entry can be decoded from its restart key alone, and the
///            length never grows within an interval
/// trailers | entryCount × trailer width | each entry's trailer minus the trailer base. They are stored apart so that a
///            search touches only keys, and they take no space if all are equal
/// restarts | count = ceil(entryCount / interval) | offset of the restart's entry: 2 bytes each, 4 where the flag says so
/// hash     | 2^log bytes | the restart number for each bucket (the low bits of XxHash3(key)); 254 means several, and 255 none.
///            The hash index is absent if log is 255, and a reader may ignore it
/// tail     | trailer base 8 | entryCount 4 | restart interval 1 | trailer width 1 | hash log 1 | flags 1 |
///   flags    1: restart offsets have 4 bytes; others 0
/// </code>
/// Versions of the format: 2 (this one); the SSTable's footer carries the number. Version 2 writes no hash index, because it does not
/// compress (see <c>BlockTags</c>), and skips one when reading. Not thread-safe.
/// </remarks>
internal sealed class BlockBuilder(int restartInterval) : IDisposable
{
    public const int TailBytes = 16;
    public const byte NoHash = 255, WideOffsets = 1;

    /// <summary>Larger buffers are freed on reset, so that one huge value or a large index does not hold its memory for good.</summary>
    private const int KeptBytesMax = 64 * 1024;

    // The buffers are native because an index block has an entry for each data block and can become large.
    private readonly NativeList<int> _restarts = new(16);
    private readonly NativeList<ulong> _trailers = new(64);
    private readonly NativeList<byte> _buffer = new(8 * 1024);
    private byte[] _lastKey = new byte[64];
    private int _restartInterval = restartInterval, _lastKeyBytes, _restartKeyAt, _restartKeyBytes;
    private ulong _trailerMin = ulong.MaxValue, _trailerMax;

    public int EntryCount => _trailers.Count;

    public bool IsEmpty => _trailers.Count == 0;

    /// <summary>The approximate size of the block if it were finished now.</summary>
    public int EstimatedBytes => _buffer.Count + (2 * _restarts.Count) + TailBytes;

    public ReadOnlySpan<byte> LastKey => _lastKey.AsSpan(0, _lastKeyBytes);

    public void Add(ReadOnlySpan<byte> key, ulong trailer, ReadOnlySpan<byte> value)
    {
        Invariant.Check(IsEmpty || EntryTrailer.Compare(LastKey, _trailers[^1], key, trailer) < 0);
        int shared = 0;
        bool isRestart = _trailers.Count == _restarts.Count * _restartInterval;
        if (isRestart)
            _restarts.Add(_buffer.Count);
        else
            shared = _buffer.Span.Slice(_restartKeyAt, _restartKeyBytes).CommonPrefixLength(key);

        ReadOnlySpan<byte> own = key[shared..];
        Span<byte> target = _buffer.Reserve((3 * Varint.Bytes32Max) + own.Length + value.Length);
        int at = Varint.Write(target, (uint)shared);
        at += Varint.Write(target[at..], (uint)own.Length);
        at += Varint.Write(target[at..], (uint)value.Length);
        own.CopyTo(target[at..]);
        if (isRestart)
            (_restartKeyAt, _restartKeyBytes) = (_buffer.Count + at, own.Length);
        value.CopyTo(target[(at + own.Length)..]);
        _buffer.Advance(at + own.Length + value.Length);

        _trailers.Add(trailer);
        _trailerMin = Math.Min(_trailerMin, trailer);
        _trailerMax = Math.Max(_trailerMax, trailer);
        if (_lastKey.Length < key.Length)
            Array.Resize(ref _lastKey, Math.Max(key.Length, 2 * _lastKey.Length));
        key.CopyTo(_lastKey);
        _lastKeyBytes = key.Length;
    }

    /// <summary>Completes the block. The result is valid until <see cref="Reset()"/>.</summary>
    public ReadOnlySpan<byte> Finish()
    {
        ulong trailerBase = IsEmpty ? 0 : _trailerMin;
        ulong spread = IsEmpty ? 0 : _trailerMax - _trailerMin;
        int width = (64 - System.Numerics.BitOperations.LeadingZeroCount(spread) + 7) / 8;
        int trailersAt = _buffer.Count;
        Span<byte> target = _buffer.Reserve((_trailers.Count * width) + sizeof(ulong) + (4 * _restarts.Count) + TailBytes);
        int at = 0;
        foreach (ulong trailer in _trailers.Span)
        {
            // Always write eight bytes; the next trailer overwrites the excess, and the reserved space covers the last one.
            BinaryPrimitives.WriteUInt64LittleEndian(target[at..], trailer - trailerBase);
            at += width;
        }

        bool wide = trailersAt > ushort.MaxValue;
        foreach (int restart in _restarts.Span)
        {
            if (wide)
                BinaryPrimitives.WriteInt32LittleEndian(target[at..], restart);
            else
                BinaryPrimitives.WriteUInt16LittleEndian(target[at..], (ushort)restart);
            at += wide ? 4 : 2;
        }

        BinaryPrimitives.WriteUInt64LittleEndian(target[at..], trailerBase);
        BinaryPrimitives.WriteInt32LittleEndian(target[(at + 8)..], _trailers.Count);
        target[at + 12] = (byte)_restartInterval;
        target[at + 13] = (byte)width;
        target[at + 14] = NoHash;
        target[at + 15] = wide ? WideOffsets : (byte)0;
        _buffer.Advance(at + TailBytes);
        return _buffer.Span;
    }

    /// <summary>Empties the builder and changes its restart interval.</summary>
    public void Reset(int restartInterval)
    {
        _restartInterval = restartInterval;
        Reset();
    }

    public void Reset()
    {
        _lastKeyBytes = 0;
        _buffer.Clear(KeptBytesMax);
        _restarts.Clear(KeptBytesMax / sizeof(int));
        _trailers.Clear(KeptBytesMax / sizeof(ulong));
        _trailerMin = ulong.MaxValue;
        _trailerMax = 0;
    }

    public void Dispose()
    {
        _buffer.Dispose();
        _restarts.Dispose();
        _trailers.Dispose();
    }
}
