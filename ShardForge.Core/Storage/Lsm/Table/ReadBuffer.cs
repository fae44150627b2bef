using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>A buffer for stored blocks while they are verified and decompressed, with adaptive read-ahead.</summary>
/// <remarks>
/// Not thread-safe. Read-ahead starts at the second sequential block and doubles up to <see cref="AheadBytesMax"/>, so an uncached scan
/// makes few system calls and a single seek reads nothing extra.
/// </remarks>
internal sealed class ReadBuffer : IDisposable
{
    private const int AheadBytesFirst = 16 * 1024, AheadBytesMax = 256 * 1024;

    /// <summary>A larger buffer is freed after use, so that each thread that once read a large value does not keep the memory.</summary>
    private const int KeptBytesMax = 2 * AheadBytesMax;

    private readonly NativeList<byte> _buffer = new(4 * 1024);
    private IFile? _file;       // the file that the buffered bytes come from
    private long _from, _nextOffset = -1;
    private int _bytes, _aheadBytes;

    /// <summary>Returns a verified block, from the buffer if it was read ahead and otherwise from the file.</summary>
    /// <param name="file">The SSTable's file.</param>
    /// <param name="tableId">The SSTable's id.</param>
    /// <param name="handle">The block's location.</param>
    /// <param name="endOffset">The offset at which read-ahead stops.</param>
    public StoredBlock Read(IFile file, ulong tableId, BlockHandle handle, long endOffset)
    {
        int storedBytes = handle.Bytes + TableFormat.BlockTrailerBytes;
        bool isHere = file == _file && handle.Offset >= _from && handle.Offset + storedBytes <= _from + _bytes;
        bool follows = file == _file && handle.Offset == _nextOffset;
        if (!isHere)
        {
            _aheadBytes = follows ? Math.Clamp(2 * _aheadBytes, AheadBytesFirst, AheadBytesMax) : 0;
            int wanted = (int)Math.Max(storedBytes, Math.Min(_aheadBytes, endOffset - handle.Offset));
            _bytes = 0;
            _bytes = file.Read(_buffer.Reserve(wanted)[..wanted], handle.Offset);
            _from = handle.Offset;
            _file = file;
        }

        _nextOffset = handle.Offset + storedBytes;
        int at = (int)(handle.Offset - _from);
        return BlockReader.Check(file, tableId, handle, _buffer.Reserve(0).Slice(at, Math.Min(storedBytes, _bytes - at)));
    }

    /// <summary>Frees the memory. The buffer can still be used again.</summary>
    public void Dispose()
    {
        _buffer.Clear(keptMax: 0);
        Forget();
    }

    /// <summary>The size of the allocated buffer.</summary>
    internal int HeldBytes => _buffer.Reserve(0).Length;

    /// <summary>Discards the buffered bytes, and keeps the memory unless it is large.</summary>
    public void Forget()
    {
        _buffer.Clear(KeptBytesMax);
        _file = null;
        _bytes = 0;
        _nextOffset = -1;
        _aheadBytes = 0;
    }
}
