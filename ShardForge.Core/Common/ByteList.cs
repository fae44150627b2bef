using System.Buffers;
using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>A reusable list of byte strings stored consecutively in one buffer. Not thread-safe.</summary>
/// <remarks>Bytes written through the buffer-writer interface become an item when <see cref="EndItem"/> is called.</remarks>
internal sealed class ByteList : IBufferWriter<byte>
{
    private const int FirstBytes = 1_024;

    private byte[] _bytes = new byte[FirstBytes];
    private int[] _starts = new int[64];        // one more than there are items

    public int Count { get; private set; }

    /// <summary>The total size of all items.</summary>
    public int Bytes { get; private set; }

    /// <summary>Returns an item, valid until the list is cleared.</summary>
    public ReadOnlySpan<byte> this[int index]
    {
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        get => new(_bytes, _starts[index], _starts[index + 1] - _starts[index]);
    }

    /// <returns>The new item's index.</returns>
    public int Add(ReadOnlySpan<byte> item)
    {
        item.CopyTo(GetSpan(item.Length));
        Advance(item.Length);
        return EndItem();
    }

    /// <returns>The new item's index.</returns>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public int EndItem()
    {
        if (Count + 1 == _starts.Length)
            Array.Resize(ref _starts, 2 * _starts.Length);
        _starts[Count + 1] = Bytes;
        return Count++;
    }

    /// <summary>Discards the bytes written since the last item ended.</summary>
    public void DropOpenItem() => Bytes = _starts[Count];

    /// <summary>Empties the list, and releases the buffer if it has grown beyond the given size.</summary>
    public void Clear(int keptBytesMax)
    {
        Invariant.Poison(_bytes.AsSpan(0, Bytes));
        (Count, Bytes) = (0, 0);
        if (_bytes.Length > keptBytesMax)
            _bytes = new byte[FirstBytes];
    }

    public void Advance(int count)
    {
        Invariant.Check(count >= 0 && count <= _bytes.Length - Bytes);
        Bytes += count;
    }

    public Memory<byte> GetMemory(int sizeHint = 0)
    {
        GetSpan(sizeHint);
        return _bytes.AsMemory(Bytes);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public Span<byte> GetSpan(int sizeHint = 0)
    {
        if (_bytes.Length - Bytes <= sizeHint)
            Array.Resize(ref _bytes, Math.Max(Bytes + sizeHint + 1, 2 * _bytes.Length));
        return _bytes.AsSpan(Bytes);
    }
}
