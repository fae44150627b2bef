namespace ShardForge.Common;

/// <summary>
/// Copies many small byte strings into a few shared arrays, because garbage collection costs depend on the number of objects.
/// </summary>
/// <remarks>An array lives as long as any copy in it, so use this for copies with similar lifetimes. Not thread-safe.</remarks>
internal struct ByteSlab
{
    // Well below the threshold of the large object heap.
    private const int ArrayBytesMax = 32 * 1024;

    private byte[]? _array;
    private int _used;

    public ReadOnlyMemory<byte> Copy(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length > ArrayBytesMax / 8)
            return bytes.ToArray();
        if (_array is null || _array.Length - _used < bytes.Length)
        {
            _array = GC.AllocateUninitializedArray<byte>(Math.Clamp(4 * (_array?.Length ?? 0), bytes.Length, ArrayBytesMax));
            _used = 0;
        }

        bytes.CopyTo(_array.AsSpan(_used));
        _used += bytes.Length;
        return new(_array, _used - bytes.Length, bytes.Length);
    }
}
