using System.Buffers;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Wal;

/// <summary>
/// One write-ahead log file open for writing, memory-mapped if the volume allows it. <see cref="WalFormat"/> describes the format.
/// </summary>
/// <remarks>
/// <code>
/// created (zero-filled, mapped) → begun under a log number → full (unmapped) → obsolete after a flush → recycled under a new number
/// </code>
/// The file is zero-filled before it is mapped, so a full disk fails its creation and never a store into the map. A copied record is in the
/// OS page cache, and so survives a process crash without a system call. Stale records in a recycled file fail their checksum, which is
/// seeded with the log number.
/// <para>If overwriting can need new space on the volume, or maps are not coherent with writes (<see cref="VolumeTraits"/>), the file is
/// not mapped. Each record is then written with system calls, and a full disk fails that append without leaving a valid record.</para>
/// <para>Threads: <see cref="Begin"/> and <see cref="Append"/> run under the engine's write latch, and <see cref="Sync"/> on the thread
/// that fsyncs. <see cref="Prepare"/> and <see cref="Unmap"/> run on the file pool's thread, before the first append and after the
/// last.</para>
/// </remarks>
internal sealed unsafe class LogFile : IDisposable
{
    /// <summary>Space reserved after every batch, so that a promise record always fits after the file's last batch.</summary>
    private static readonly int s_promiseBytes = WalFormat.RecordBytes(0);

    private const int WriteBytesMax = 1024, HeadBytes = 8;

    private readonly IFileSystem _files;
    private readonly string _directory;
    private readonly IFile _file;
    private readonly bool _isMapped;
    private IMappedRegion? _region;
    private long _endOffset, _durableOffset;
    private bool _nameIsDurable;

    /// <summary>Creates a zero-filled file. Blocks while the zeros are written.</summary>
    /// <param name="files">The file system.</param>
    /// <param name="directory">The engine's directory.</param>
    /// <param name="number">The file's number until it is begun.</param>
    /// <param name="capacity">The file's length in bytes.</param>
    /// <param name="isMapped">Whether to write through a memory map.</param>
    public LogFile(IFileSystem files, string directory, ulong number, long capacity, bool isMapped)
    {
        _isMapped = isMapped;
        _files = files;
        _directory = directory;
        Number = number;
        Capacity = capacity;
        _file = files.Open(System.IO.Path.Combine(directory, WalFormat.FileName(number)), FileOpenMode.CreateNew);
        try
        {
            if (isMapped)
            {
                _file.Preallocate(capacity);
                _region = _file.Map(capacity);
            }
            else
            {
                _file.SetLength(capacity);
            }
        }
        catch
        {
            // Do not leave a partial file on a full disk.
            _file.Dispose();
            files.Delete(_file.Path);
            throw;
        }
    }

    public ulong Number { get; private set; }

    public long Capacity { get; }

    public string Path => System.IO.Path.Combine(_directory, WalFormat.FileName(Number));

    /// <summary>The offset of the next record.</summary>
    public long EndOffset => Volatile.Read(ref _endOffset);

    /// <summary>The length that has been fsynced.</summary>
    public long DurableOffset => Volatile.Read(ref _durableOffset);

    /// <summary>Returns the file length needed for one batch of the given size.</summary>
    public static long CapacityFor(int payloadBytes) => (long)WalFormat.HeaderBytes + WalFormat.RecordBytes(payloadBytes) + s_promiseBytes;

    public bool HasRoomForPromise => _endOffset + s_promiseBytes <= Capacity;

    public bool HasRoomFor(int payloadBytes) => _endOffset + WalFormat.RecordBytes(payloadBytes) + s_promiseBytes <= Capacity;

    /// <summary>Maps the file and does slow work in advance, so that appends need not.</summary>
    /// <param name="isFlushed">True if the log is being fsynced: the zeros are then fsynced now instead of with the first record. Otherwise
    /// every page is pre-faulted.</param>
    public void Prepare(bool isFlushed)
    {
        if (_isMapped)
            _region ??= _file.Map(Capacity);
        if (isFlushed)
            _file.Flush();
        if (isFlushed || _region is null)
            return;

        byte* at = (byte*)_region.Address;
        for (long offset = 0; offset < Capacity; offset += Environment.SystemPageSize)
            Volatile.Write(ref at[offset], Volatile.Read(ref at[offset]));
    }

    /// <summary>
    /// Renames the file to a new log number and starts writing it from the beginning. Its previous content must be obsolete.
    /// </summary>
    public void Begin(ulong number)
    {
        if (_isMapped)
            _region ??= _file.Map(Capacity);
        if (number != Number)
        {
            string path = Path;
            _files.Rename(path, System.IO.Path.Combine(_directory, WalFormat.FileName(number)));
            Number = number;
        }

        if (_region is not null)
            WalFormat.Header(number).CopyTo(new Span<byte>((void*)_region.Address, WalFormat.HeaderBytes));
        else
            _file.Write(WalFormat.Header(number), 0);
        _nameIsDurable = false;
        Volatile.Write(ref _durableOffset, 0);
        Volatile.Write(ref _endOffset, WalFormat.HeaderBytes);
    }

    /// <summary>Appends a record. The caller has checked that it fits.</summary>
    /// <param name="kind">The record's kind.</param>
    /// <param name="sequence">The sequence number of its first operation.</param>
    /// <param name="payload">The encoded batch, or empty for a promise.</param>
    /// <param name="byWrite">Prefers a write system call to the map, which is faster for a single record that is fsynced at once.</param>
    /// <returns>The size of the record.</returns>
    public int Append(WalRecordKind kind, ulong sequence, ReadOnlySpan<byte> payload, bool byWrite)
    {
        int bytes = WalFormat.RecordBytes(payload.Length);
        Invariant.Require(_endOffset + bytes <= Capacity);
        if (_region is null)
        {
            AppendByWrite(kind, sequence, payload, bytes);
        }
        else if (byWrite && bytes <= WriteBytesMax)
        {
            Span<byte> record = stackalloc byte[WriteBytesMax];
            WalFormat.WriteRecord(record[..bytes], Number, _endOffset, kind, sequence, DurableOffset, payload);
            try
            {
                _file.Write(record[..bytes], _endOffset);
            }
            catch
            {
                // A partly written record could be valid if its missing bytes are zeros. Erase it, so that a rejected write cannot reappear
                // in recovery.
                new Span<byte>((byte*)_region.Address + _endOffset, bytes).Clear();
                throw;
            }
        }
        else
        {
            WalFormat.WriteRecord(
                new Span<byte>((byte*)_region.Address + _endOffset, bytes), Number, _endOffset, kind, sequence, DurableOffset, payload);
        }

        Volatile.Write(ref _endOffset, _endOffset + bytes);
        return bytes;
    }

    // Write the length and checksum last, so that a record cut short by a full disk is never valid. There may be no space to erase it.
    private void AppendByWrite(WalRecordKind kind, ulong sequence, ReadOnlySpan<byte> payload, int bytes)
    {
        Invariant.Require(!_isMapped);
        byte[] buffer = ArrayPool<byte>.Shared.Rent(bytes);
        try
        {
            Span<byte> record = buffer.AsSpan(0, bytes);
            WalFormat.WriteRecord(record, Number, _endOffset, kind, sequence, DurableOffset, payload);
            _file.Write(record[HeadBytes..], _endOffset + HeadBytes);
            _file.Write(record[..HeadBytes], _endOffset);
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(buffer);
        }
    }

    /// <summary>Fsyncs everything appended so far. Blocks. After a failure the engine accepts no more writes.</summary>
    public void Sync()
    {
        long end = EndOffset;
        if (!_nameIsDurable)
        {
            _files.FlushDirectory(_directory);
            _nameIsDurable = true;
        }

        _file.Flush();
        Volatile.Write(ref _durableOffset, end);
    }

    /// <summary>Unmaps the file. The appended records remain and can still be fsynced.</summary>
    public void Unmap()
    {
        _region?.Dispose();
        _region = null;
    }

    /// <summary>Truncates the unused tail. This only saves space; recovery finds the end without it.</summary>
    public void Trim()
    {
        Unmap();
        _file.SetLength(EndOffset);
    }

    /// <summary>Removes the file.</summary>
    public void Delete()
    {
        Dispose();
        _files.Delete(Path);
    }

    public void Dispose()
    {
        Unmap();
        _file.Dispose();
    }
}
