using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>Accounts for the rows that one session's statements and cursors hold, in memory and in temporary files.</summary>
/// <remarks>
/// An operator that can spill does so once <see cref="Share.IsFull"/> is true. Any other operator fails with 53200 at the session's or the
/// node's limit. Different shares may be used concurrently, but each by one thread at a time.
/// </remarks>
internal sealed class StatementMemory(long bytesMax, WorkSpace? space = null, SessionSettings? settings = null) : IDisposable
{
    private const int RowOverheadBytes = 56;

    // Shares reserve in steps, and the first step is free, so that small statements touch no shared counter.
    private const int StepBytes = 32 * 1024;

    // Up to these sizes, an operator is not refused for what other sessions hold. One that can spill must get as far as that.
    private const int SmallBytes = 256 * 1024, SpillingBytes = 4 * PlanNode.BatchBytesMax;

    private readonly Lock _gate = new();
    private HashSet<SpillFile>? _files;
    private long _bytes, _bufferBytes;
    private long _fileBytes;
    private bool _isDisposed;

    /// <summary>
    /// The bytes that one operator may hold before it spills: <c>work_mem</c>, but at most a quarter of the session's limit.
    /// </summary>
    public long WorkBytes => space is null ? long.MaxValue : Math.Min(WorkSettings.WorkBytesOf(settings), bytesMax / 4);

    /// <summary>The same for a hash table, which gets <c>hash_mem_multiplier</c> times as much, because its spilling costs more.</summary>
    public long HashBytes => space is null ? long.MaxValue
        : (long)Math.Min(WorkSettings.WorkBytesOf(settings) * WorkSettings.HashMultiplierOf(settings), bytesMax / 4);

    /// <summary>What the node has left for buffers that only make a statement faster. All buffers get a quarter of its limit.</summary>
    public long SpareBufferBytes => space is null ? long.MaxValue
        : Math.Min((space.BytesMax / 4) - space.BufferBytes, (space.BytesMax / 4 * 3) - space.Bytes);

    /// <summary>The size at which a batch of rows ends. Batches are smaller while many statements run.</summary>
    public int BatchBytes => space is not null && space.BufferBytes > Math.Max(space.BytesMax / 4, 4 * PlanNode.BatchBytesMax)
        ? PlanNode.BatchBytesMax / 8 : PlanNode.BatchBytesMax;

    /// <summary>Opens a memory account for one operator. Its bytes count until the share is disposed.</summary>
    public Share Open() => new(this, isHashTable: false, SmallBytes);

    /// <summary>Opens the account of an operator that holds no more rows once its share is full.</summary>
    public Share OpenForSpilling() => new(this, isHashTable: false, SpillingBytes);

    public Share OpenForHashTable() => new(this, isHashTable: true, SpillingBytes);

    /// <summary>Adjusts the memory of the session's <see cref="StatementBuffers"/>. That is never refused.</summary>
    public void AddBuffers(long bytes)
    {
        lock (_gate)
        {
            if (_isDisposed)
                return;
            _bufferBytes += bytes;
            space?.AddBuffers(bytes);
        }
    }

    public static long SizeOf(SqlValue[] row) => RowOverheadBytes + ValueRows.SizeOf(row);

    public SpillFile CreateFile(int blockBytes)
    {
        SpillFile file = new(space!, this, blockBytes, WorkSettings.FileBytesMaxOf(settings));
        lock (_gate)
            (_files ??= []).Add(file);
        return file;
    }

    /// <summary>Adjusts the size of the session's temporary files, and returns the new total in bytes.</summary>
    public long AddFileBytes(long bytes) => Interlocked.Add(ref _fileBytes, bytes);

    public void Forget(SpillFile file)
    {
        lock (_gate)
            _files?.Remove(file);
    }

    /// <summary>Releases the memory and files still held by results that were not read to their end.</summary>
    public void Dispose()
    {
        SpillFile[] files;
        lock (_gate)
        {
            space?.Add(-_bytes);
            space?.AddBuffers(-_bufferBytes);
            (_bytes, _bufferBytes, _isDisposed) = (0, 0, true);
            files = _files is null ? [] : [.. _files];
        }

        foreach (SpillFile file in files)
            file.Dispose();
    }

    /// <summary>
    /// Whether three quarters of a limit are used. Operators then spill early, which leaves the rest to those that cannot spill.
    /// </summary>
    private bool IsScarce => space is not null && (_bytes > bytesMax / 4 * 3 || space.Bytes > space.BytesMax / 4 * 3);

    private void Reserve(long bytes, bool isSmall)
    {
        lock (_gate)
        {
            if (_isDisposed)
                return;
            _bytes += bytes;
            long ofNode = space?.Add(bytes) ?? 0;
            if (bytes > 0 && _bytes > bytesMax)
                throw OutOfMemory($"The session holds more than {bytesMax:N0} bytes of rows (Limits.StatementBytesMax).");
            if (!isSmall && ofNode > space?.BytesMax)
                throw OutOfMemory($"The node's sessions hold more than {space!.BytesMax:N0} bytes of rows (Limits.AllStatementsBytesMax).");
        }
    }

    private static SqlException OutOfMemory(string detail) => new(SqlState.OutOfMemory, "out of memory") { Detail = detail };

    internal sealed class Share(StatementMemory memory, bool isHashTable, int smallBytes) : IDisposable
    {
        private long _bytes;
        private long _reservedBytes;
        private long _workBytes;

        /// <summary>Whether the operator should spill its rows to a file.</summary>
        public bool IsFull { get; private set; }

        /// <exception cref="SqlException">53200: the memory limit of the session or the node is exceeded.</exception>
        public void Add(SqlValue[] row) => Add(SizeOf(row));

        /// <exception cref="SqlException">53200: the memory limit of the session or the node is exceeded.</exception>
        public void Add(long bytes)
        {
            _bytes += bytes;
            long missing = _bytes - _reservedBytes;
            if (missing < StepBytes)
                return;
            _reservedBytes = _bytes;
            memory.Reserve(missing, isSmall: _bytes <= smallBytes);
            if (_workBytes == 0)
                _workBytes = isHashTable ? memory.HashBytes : memory.WorkBytes;
            IsFull = IsFull || _bytes >= _workBytes || memory.IsScarce;
        }

        /// <summary>Releases some of the bytes that were added.</summary>
        public void Remove(long bytes)
        {
            _bytes -= bytes;
            if (_reservedBytes - _bytes < 4 * StepBytes && !IsFull)
                return;
            memory.Reserve(Math.Min(0, _bytes - _reservedBytes), isSmall: true);
            (_reservedBytes, IsFull) = (Math.Min(_bytes, _reservedBytes), IsFull && (_bytes >= _workBytes || memory.IsScarce));
        }

        public void AddAll(List<SqlValue[]> rows)
        {
            foreach (SqlValue[] row in rows)
                Add(row);
        }

        /// <summary>Releases all bytes. The share can be used again afterwards.</summary>
        public void Clear()
        {
            if (_reservedBytes > 0)
                memory.Reserve(-_reservedBytes, isSmall: true);
            (_bytes, _reservedBytes, IsFull) = (0, 0, false);
        }

        public void Dispose() => Clear();
    }
}
