using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Common;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Spilling;

/// <summary>A temporary file of rows, appended and read in blocks. The file is never fsynced, and is deleted on disposal.</summary>
/// <remarks><code>
/// block   | length of the rows 4 | CRC-32C of the rows 4 | rows, see SpillCodec |        little-endian
/// </code></remarks>
internal sealed class SpillFile : IDisposable
{
    /// <summary>The block size for files that are read sequentially.</summary>
    public const int SequentialBlockBytes = 16 * 1024;

    private const int HeaderBytes = 8;
    private const int RoomCheckBytes = 4 * 1024 * 1024;

    private readonly WorkSpace _space;
    private readonly StatementMemory _owner;
    private readonly StatementMemory.Share _memory;
    private readonly SpillCodec _codec;
    private readonly ArrayBufferWriter<byte> _pending = new();
    private readonly int _blockBytes;
    private readonly long _sessionBytesMax;
    private IFile? _file;
    private byte[] _block = [];
    private long _roomUpTo;
    private bool _isDisposed;

    public SpillFile(WorkSpace space, StatementMemory owner, int blockBytes, long sessionBytesMax)
    {
        _space = space;
        _owner = owner;
        _memory = owner.Open();
        _codec = new SpillCodec(_memory);
        _blockBytes = blockBytes;
        _sessionBytesMax = sessionBytesMax;
    }

    /// <summary>The end of the last complete block.</summary>
    public long Length { get; private set; }

    public bool IsAtBlockStart => _pending.WrittenCount == 0;

    public void Append(SqlValue[] row)
    {
        _codec.WriteRow(_pending, row);
        if (_pending.WrittenCount >= _blockBytes)
            EndBlock();
    }

    /// <summary>Writes rows as one block, whatever its size.</summary>
    public void WriteBlock(List<SqlValue[]> rows)
    {
        Invariant.Check(IsAtBlockStart);
        foreach (SqlValue[] row in rows)
            _codec.WriteRow(_pending, row);
        EndBlock();
    }

    /// <summary>Writes the pending block, which makes all appended rows readable.</summary>
    /// <exception cref="SqlException">53100 (disk full), 53200 (out of memory), 53400 (<c>temp_file_limit</c>) or 58030 (I/O
    /// error).</exception>
    public void EndBlock()
    {
        if (IsAtBlockStart)
            return;
        ObjectDisposedException.ThrowIf(_isDisposed, this);
        Span<byte> block = GetBlock(HeaderBytes + _pending.WrittenCount);
        BinaryPrimitives.WriteInt32LittleEndian(block, _pending.WrittenCount);
        BinaryPrimitives.WriteUInt32LittleEndian(block[4..], Crc32C.Compute(_pending.WrittenSpan));
        _pending.WrittenSpan.CopyTo(block[HeaderBytes..]);
        _pending.ResetWrittenCount();
        try
        {
            Grow(block.Length);
            (_file ??= _space.CreateFile()).Write(block, Length - block.Length);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            throw new SqlException(SqlState.InputOutputError, $"could not write to temporary file: {error.Message}");
        }
    }

    private void Grow(int bytes)
    {
        Length += bytes;
        if (_owner.AddFileBytes(bytes) > _sessionBytesMax)
            throw new SqlException(
                SqlState.ConfigurationLimitExceeded, $"temporary file size exceeds temp_file_limit ({_sessionBytesMax / 1024}kB)");
        if (_space.IsInMemory)
            _memory.Add(bytes);
        if (Length <= _roomUpTo)
            return;
        if (!_space.HasRoomFor(bytes + RoomCheckBytes))
            throw new SqlException(SqlState.DiskFull, "could not write to temporary file: No space left on device");
        _roomUpTo = Length + RoomCheckBytes;
    }

    /// <summary>Reads the block at <paramref name="offset"/>, and advances the offset to the next block.</summary>
    public List<SqlValue[]> ReadBlock(ref long offset)
    {
        ReadOnlySpan<byte> header = Read(offset, HeaderBytes);
        (int length, uint crc) = (BinaryPrimitives.ReadInt32LittleEndian(header), BinaryPrimitives.ReadUInt32LittleEndian(header[4..]));
        if (length <= 0 || length > Length - offset - HeaderBytes)
            throw new CorruptionException(_file!.Path, offset, $"a block has an invalid length of {length} bytes.");
        ReadOnlySpan<byte> rest = Read(offset + HeaderBytes, length);
        if (Crc32C.Compute(rest) != crc)
            throw new CorruptionException(_file!.Path, offset, "the checksum of a block does not match.");
        offset += HeaderBytes + length;
        List<SqlValue[]> rows = [];
        while (!rest.IsEmpty)
            rows.Add(_codec.ReadRow(ref rest));
        return rows;
    }

    /// <summary>The rows between two block boundaries.</summary>
    public IEnumerable<SqlValue[]> ReadRows(long start, long end, CancellationToken cancellationToken)
    {
        while (start < end)
        {
            cancellationToken.ThrowIfCancellationRequested();
            foreach (SqlValue[] row in ReadBlock(ref start))
                yield return row;
        }
    }

    private Span<byte> Read(long offset, int length)
    {
        Span<byte> bytes = GetBlock(length);
        try
        {
            return _file!.Read(bytes, offset) == length ? bytes : throw new CorruptionException(_file.Path, offset, "the file ends early.");
        }
        catch (IOException error)
        {
            throw new SqlException(SqlState.InputOutputError, $"could not read from temporary file: {error.Message}");
        }
    }

    private Span<byte> GetBlock(int length)
    {
        if (_block.Length < length)
            _block = new byte[length + _blockBytes];
        return _block.AsSpan(0, length);
    }

    public void Dispose()
    {
        if (Interlocked.Exchange(ref _isDisposed, value: true))
            return;
        _owner.AddFileBytes(-Length);
        _owner.Forget(this);
        _memory.Dispose();
        if (_file is null)
            return;
        try
        {
            _file.Dispose();
            _space.Files.Delete(_file.Path);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // Ignored: the statement's result is not affected, and the folder is emptied when the node next opens.
        }
    }
}
