using System.Buffers;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>A buffer for stored blocks while they are verified and decompressed, with adaptive read-ahead.</summary>
/// <remarks>
/// Not thread-safe. Read-ahead starts at the second sequential block and doubles up to <see cref="AheadBytesMax"/>, so an uncached scan
/// makes few system calls and a single seek reads nothing extra. Once a long scan has had to wait for its device, the next window is read
/// in the background while the current one is processed.
/// </remarks>
internal sealed class ReadBuffer : IDisposable
{
    private const int AheadBytesFirst = 16 * 1024, AheadBytesMax = 256 * 1024, BackgroundBytesMin = 64 * 1024;

    /// <summary>The largest window of an SSTable in an object store, where each request takes milliseconds.</summary>
    private const int ColdAheadBytesMax = 1024 * 1024;

    /// <summary>A larger buffer is freed after use, so that each thread that once read a large value does not keep the memory.</summary>
    private const int KeptBytesMax = 2 * AheadBytesMax;

    private readonly NativeList<byte> _buffer = new(4 * 1024);
    private IFile? _file;       // the file that the buffered bytes come from
    private long _from, _nextOffset = -1;
    private int _bytes, _aheadBytes;
    private Window? _next;      // the bytes that follow the buffered ones

    /// <summary>Returns a verified block, from the buffer if it was read ahead and otherwise from the file.</summary>
    /// <param name="file">The SSTable's file.</param>
    /// <param name="tableId">The SSTable's id.</param>
    /// <param name="handle">The block's location.</param>
    /// <param name="endOffset">The offset at which read-ahead stops.</param>
    /// <param name="store">The engine's files, for reading ahead in the background, or null to read only on this thread.</param>
    public StoredBlock Read(IFile file, ulong tableId, BlockHandle handle, long endOffset, TableStore? store = null)
    {
        int storedBytes = handle.Bytes + TableFormat.BlockTrailerBytes;
        if (file != _file || Lacks(handle))
            Fill(file, handle.Offset, storedBytes, endOffset, store);
        _nextOffset = handle.Offset + storedBytes;
        int at = (int)(handle.Offset - _from);
        return BlockReader.Check(file, tableId, handle, _buffer.Reserve(0).Slice(at, Math.Min(storedBytes, _bytes - at)));
    }

    /// <summary>Returns whether a block would be read from the file, and so begin a new window of the read-ahead.</summary>
    public bool Lacks(BlockHandle handle) =>
        handle.Offset < _from || handle.Offset + handle.Bytes + TableFormat.BlockTrailerBytes > _from + _bytes;

    /// <summary>Reads a stored block if that needs no wait. The bytes are not verified, and are valid until the next call.</summary>
    public bool TryReadNow(IFile file, BlockHandle handle, out ReadOnlySpan<byte> stored)
    {
        Forget();
        int storedBytes = handle.Bytes + TableFormat.BlockTrailerBytes;
        Span<byte> target = _buffer.Reserve(storedBytes)[..storedBytes];
        stored = target;
        return file is INonBlockingFile quick && quick.TryReadNow(target, handle.Offset);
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
        _next?.Release();
        _next = null;
    }

    private void Fill(IFile file, long offset, int storedBytes, long endOffset, TableStore? store)
    {
        bool follows = file == _file && offset == _nextOffset;
        int bytesMax = AheadBytesMax;
        if (ColdFile.Of(file) is not null)
            (bytesMax, endOffset) = (ColdAheadBytesMax, Math.Min(endOffset, ColdFile.Locate(file, offset).End));
        _aheadBytes = follows ? Math.Clamp(2 * _aheadBytes, AheadBytesFirst, bytesMax) : 0;
        bool isLong = store is not null && _aheadBytes >= BackgroundBytesMin, hasWaited = true;
        if (!TryAppendNext(follows, offset, storedBytes))
        {
            int wanted = (int)Math.Max(storedBytes, Math.Min(_aheadBytes, endOffset - offset));
            Span<byte> target = _buffer.Reserve(wanted)[..wanted];
            _bytes = 0;

            // While the page cache has the bytes, the kernel's own read-ahead is keeping up.
            hasWaited = !(isLong && file is INonBlockingFile quick && quick.TryReadNow(target, offset));
            _bytes = hasWaited ? file.Read(target, offset) : wanted;
        }

        _from = offset;
        _file = file;
        if (isLong && hasWaited && offset + _bytes < endOffset)
            _next = new Window(store!, file, offset + _bytes, (int)Math.Min(_aheadBytes, endOffset - offset - _bytes));
    }

    /// <summary>
    /// Keeps the buffered bytes from the offset on, and appends the next window. Returns whether the block is whole then.
    /// </summary>
    private bool TryAppendNext(bool follows, long offset, int storedBytes)
    {
        if (_next is not { } next)
            return false;
        _next = null;
        try
        {
            int kept = follows ? (int)(_from + _bytes - offset) : 0;
            if (!follows || kept + next.Bytes < storedBytes || next.Wait() is not { IsEmpty: false } bytes)
                return false;
            Span<byte> buffer = _buffer.Reserve(Math.Max(_bytes, kept + bytes.Length));
            buffer.Slice(_bytes - kept, kept).CopyTo(buffer);
            bytes.CopyTo(buffer[kept..]);
            _bytes = kept + bytes.Length;
            return true;
        }
        finally
        {
            next.Release();
        }
    }

    /// <summary>A read in the background. It has a managed buffer, so it can be abandoned at any time.</summary>
    private sealed class Window
    {
        private readonly byte[] _buffer;
        private readonly int[] _bytesRead = [-1];
        private readonly Task _reading;
        private readonly bool _isCold;

        public Window(TableStore store, IFile file, long offset, int bytes)
        {
            Bytes = bytes;
            _buffer = ArrayPool<byte>.Shared.Rent(bytes);
            store.CountQueuedReads(1);
            FileRead[] read = [new(file, offset, _buffer.AsMemory(0, bytes))];
            _isCold = ColdFile.Of(file) is not null;
            _reading = _isCold ? FetchAsync(read[0]) : store.FileSystem.ReadAsync(read, _bytesRead);
        }

        public int Bytes { get; }

        /// <summary>
        /// Blocks until the read has ended. Returns nothing if it has failed: the caller's own read then reports the error.
        /// </summary>
        public ReadOnlySpan<byte> Wait()
        {
            if (_isCold)
                ColdWaits.Wait(_reading);
            _reading.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing).GetAwaiter().GetResult();
            return _bytesRead[0] == Bytes ? _buffer.AsSpan(0, Bytes) : default;
        }

        /// <summary>Returns the buffer once the read has ended. Each page of a long scan abandons a window in this way.</summary>
        public void Release()
        {
            if (_reading.IsCompleted)
                ArrayPool<byte>.Shared.Return(_buffer);
            else
                _reading.ConfigureAwait(false).GetAwaiter().UnsafeOnCompleted(() => ArrayPool<byte>.Shared.Return(_buffer));
        }

        // The reader threads serve the disks of the whole process, so none of them may wait for an object store.
        private async Task FetchAsync(FileRead read)
        {
            Task<int> fetch = ColdFile.ReadAsync(read.File, read.Buffer, read.Offset);
            await ((Task)fetch).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (fetch.IsCompletedSuccessfully)
                _bytesRead[0] = await fetch.ConfigureAwait(false);
        }
    }
}
