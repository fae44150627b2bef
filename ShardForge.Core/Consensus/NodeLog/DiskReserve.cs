using System.Diagnostics;
using System.Security.Cryptography;
using Microsoft.Extensions.Logging;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>
/// Keeps a reserve file (ballast) that is deleted when the disk fills up, and decides whether writes that use more space are admitted
/// (R34).
/// </summary>
/// <remarks><code>
/// normal   the reserve is complete or growing, and the margin is free: all writes are admitted
///            │ a write found the disk full              │ free space fell below the margin
///            ▼                                          ▼
/// full     the reserve is deleted                     low   the reserve is kept
///            deletes, the log, flushes and compactions use the remaining space; puts are refused
///            │ the reserve and twice the margin fit, and the reserve is rebuilt
///            ▼
/// normal
/// </code>
/// The file's blocks are really allocated, so that nobody else can use them. The file grows in small steps after the open, so startup does
/// not wait for it. Another program can also consume the released space; then deletes are refused too, and only the log's own reserve
/// remains, for votes.
/// <para>Only a flush frees the log, so the file also has an <i>extra</i> part for what the replicas have yet to flush beyond a quarter of
/// the reserve. With 100 MiB in memtables, a reserve of 32 MiB grows to 128 MiB. It shrinks again ten seconds after the flushes.</para>
/// <para>A dedicated thread does the slow file I/O. Any thread may use <see cref="HasRoom"/> and <see cref="ReportFull"/>.</para>
/// </remarks>
internal sealed class DiskReserve : IAsyncDisposable
{
    public const string FileName = "reserve";

    private const int StepBytes = 1024 * 1024, NearlyFullReserves = 64;
    private static readonly TimeSpan s_startDelay = TimeSpan.FromSeconds(1), s_stepDelay = TimeSpan.FromMilliseconds(20),
        s_lookDelay = TimeSpan.FromSeconds(1), s_fullLookDelay = TimeSpan.FromMilliseconds(200),
        s_shrinkDelay = TimeSpan.FromSeconds(10);
    private readonly object _gate = new();                                  // a monitor: the thread waits on it
    private readonly IFileSystem _files;
    private readonly string _directory, _path;
    private readonly long _bytes, _marginBytes;
    private readonly ILogger _logger;
    private readonly Thread _thread;
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _heldBytes;                                                // written by the reserve's thread only, once it runs
    private long _neededAt;                                                 // used by the reserve's thread only
    private long _appliedBytes;                                             // since the replicas were last asked
    private bool _isReported, _isStopped;
    private volatile bool _hasRoom = true, _isShort;
    private volatile VolumeSpace? _space;

    /// <param name="files">The node's file system.</param>
    /// <param name="directory">The node's data directory, which must exist.</param>
    /// <param name="bytes">The size of the reserve. The margin is half of it.</param>
    /// <param name="nodeName">Part of the thread's name.</param>
    /// <param name="logger">Receives the changes of state.</param>
    public DiskReserve(IFileSystem files, string directory, long bytes, string nodeName, ILogger logger)
    {
        _files = files.Beneath();
        _directory = directory;
        _path = Path.Combine(directory, FileName);
        _bytes = bytes;
        _marginBytes = bytes / 2;
        _logger = logger;
        _thread = LastResort.NewThread($"shardforge-reserve {nodeName}", Run);
    }

    /// <summary>Raised on the reserve's thread when the disk becomes full, so that other components can free space.</summary>
    public event Action? BecameFull;

    /// <summary>Raised on the reserve's thread when <see cref="IsShort"/> becomes true.</summary>
    public event Action? BecameShort;

    /// <summary>Tells, on the reserve's thread, how much space the replicas on this disk need until their log can be freed.</summary>
    public Func<long> UnflushedBytes { get; set; } = static () => 0;

    /// <summary>Whether the disk is too tight to reserve the space for all flushes, so that they should happen now.</summary>
    public bool IsShort => _isShort;

    /// <summary>Whether writes that use more disk space are admitted.</summary>
    public bool HasRoom => _hasRoom;

    /// <summary>Whether less than half of the margin was free at the last measurement, counting the reserve itself.</summary>
    public bool IsNearlyOut => !_hasRoom && SpareBytes < _marginBytes / 2;

    /// <summary>The free space at the last measurement with the reserve itself, or null before the first.</summary>
    public long? SpareBytes =>
        _space is { } space ? Math.Min(space.FreeBytes, long.MaxValue / 2) + Volatile.Read(ref _heldBytes) : null;

    /// <summary>The space that must stay free in addition to the reserve.</summary>
    public long MarginBytes => _marginBytes;

    /// <summary>The volume's space at the last measurement, about a second ago, or null before the first.</summary>
    public VolumeSpace? Space => _space;

    /// <summary>Measures the volume now. Does blocking file I/O.</summary>
    public VolumeSpace Measure() => _space = _files.SpaceOf(_directory);

    /// <summary>Deletes the reserve of an earlier run when the disk is full during startup. Returns false if there was none.</summary>
    public bool TryRelease()
    {
        _hasRoom = false;
        _isReported = true;
        return Release();
    }

    /// <summary>Starts the thread. Call this exactly once before disposing. Does blocking file I/O.</summary>
    public void Start()
    {
        // Otherwise each restart on a full disk would let puts take some of the released reserve.
        try
        {
            _heldBytes = StoredBytes();
            if (Measure().FreeBytes < _bytes + _marginBytes - _heldBytes)
                _hasRoom = false;
        }
        catch (IOException)
        {
            // The thread looks again, and reports a failing disk.
        }

        _thread.UnsafeStart();
    }

    /// <summary>Has a disk that is nearly full measured now, because a load can fill it within the usual second. Does not block.</summary>
    public void MeasureSoon()
    {
        if (!(_space?.FreeBytes < NearlyFullReserves * _bytes))
            return;
        lock (_gate)
            Monitor.PulseAll(_gate);
    }

    /// <summary>Counts what a replica has written to its memtable, so that the file keeps up with a load. Does not block.</summary>
    public void NoteApplied(int bytes)
    {
        long applied = Interlocked.Add(ref _appliedBytes, bytes);
        if (applied < LookBytes || applied - bytes >= LookBytes)
            return;
        lock (_gate)
            Monitor.PulseAll(_gate);
    }

    /// <summary>Reports that a write found the disk full. Does not block.</summary>
    public void ReportFull()
    {
        _hasRoom = false;
        lock (_gate)
        {
            _isReported = true;
            Monitor.PulseAll(_gate);
        }
    }

    /// <summary>Stops the thread and leaves the file in place, without its extra part. May be called more than once.</summary>
    public async ValueTask DisposeAsync()
    {
        lock (_gate)
        {
            _isStopped = true;
            Monitor.PulseAll(_gate);
        }

        await _ended.Task.ConfigureAwait(false);
    }

    private long LookBytes => _bytes / 8;

    private void Run()
    {
        TimeSpan delay = s_startDelay;
        bool isRoomy = true;
        while (WaitFor(delay, out bool isReported))
        {
            try
            {
                bool wasRoomy = isRoomy;
                try
                {
                    delay = Step(isReported, ref isRoomy);
                }
                finally
                {
                    if (wasRoomy != isRoomy)
                        Tell(isRoomy);
                }
            }
            catch (OutOfMemoryException)
            {
                if (isReported)
                    ReportFull();
                FullHeap.Pause();
            }
            catch (Exception error)
            {
                // The log and the engines handle a failing disk. Without a reserve, a full disk refuses deletes as well as puts.
                NodeLogMessages.NoReserve(_logger, _directory, error);
                delay = s_lookDelay * 10;
            }
        }

        try
        {
            ShrinkTo(_bytes);
        }
        catch (Exception error)
        {
            NodeLogMessages.NoReserve(_logger, _directory, error);
        }

        _ended.TrySetResult();
    }

    private bool WaitFor(TimeSpan delay, out bool isReported)
    {
        lock (_gate)
        {
            if (!_isReported && !_isStopped && Interlocked.Read(ref _appliedBytes) < LookBytes)
                Monitor.Wait(_gate, delay);
            isReported = _isReported;
            _isReported = false;
            return !_isStopped;
        }
    }

    /// <returns>The delay until the next check.</returns>
    private TimeSpan Step(bool isReported, ref bool isRoomy)
    {
        if (isReported)
        {
            // Only a disk that counts as full is watched for room, so this holds even if the release fails.
            isRoomy = false;
            Release();
            Measure();
            return s_fullLookDelay;
        }

        Interlocked.Exchange(ref _appliedBytes, 0);
        long quarter = _bytes / 4, wanted = _bytes + (UnflushedBytes() / quarter * quarter);
        if (wanted >= _heldBytes)
            _neededAt = Stopwatch.GetTimestamp();
        else if (!isRoomy || _space?.FreeBytes < _heldBytes || Stopwatch.GetElapsedTime(_neededAt) > s_shrinkDelay)
            ShrinkTo(wanted);

        // The extra part leaves twice its size free, for the flushes and the log. What it does not cover counts as used.
        long free = Math.Min(Measure().FreeBytes, long.MaxValue / 2);
        long fitting = _bytes + (isRoomy ? Math.Max(0, free + _heldBytes - (2 * _bytes)) / 3 : 0);
        (bool wasShort, _isShort) = (_isShort, wanted > fitting);
        if (_isShort && !wasShort)
            BecameShort?.Invoke();
        free -= Math.Max(0, wanted - Math.Max(_heldBytes, _bytes));
        if (isRoomy && (free < _marginBytes || !_hasRoom))
        {
            isRoomy = false;
            _hasRoom = false;
            return s_fullLookDelay;
        }

        if (!isRoomy && free < Math.Max(0, _bytes - _heldBytes) + (2 * _marginBytes))
            return s_fullLookDelay;
        if (Math.Min(wanted, fitting) is var target && _heldBytes < target)
        {
            if (!TryGrow(target, wanted == _bytes ? StepBytes : Math.Max(StepBytes, quarter)))
                return s_fullLookDelay;
            if (_heldBytes < target)
                return isRoomy && wanted == _bytes ? s_stepDelay : TimeSpan.Zero;
        }

        if (!isRoomy)
        {
            isRoomy = true;
            lock (_gate)
                _hasRoom = !_isReported;                                    // reported meanwhile: the next step sees it
        }

        return s_lookDelay;
    }

    private void ShrinkTo(long bytes)
    {
        if (_heldBytes <= bytes)
            return;
        _heldBytes = bytes;
        if (!_files.FileExists(_path))
            return;
        using IFile file = _files.Open(_path, FileOpenMode.ReadWrite);
        file.SetLength(bytes);
    }

    private long StoredBytes()
    {
        if (!_files.FileExists(_path))
            return 0;
        using IFile file = _files.Open(_path, FileOpenMode.Read);
        return file.Length;
    }

    private bool TryGrow(long target, long stepBytes)
    {
        try
        {
            using IFile file = _files.Open(_path, _files.FileExists(_path) ? FileOpenMode.ReadWrite : FileOpenMode.CreateNew);
            Fill(file, Math.Min(target, Math.Max(_heldBytes, file.Length) + stepBytes));
            _heldBytes = file.Length;
            return true;
        }
        catch (IOException error) when (DiskErrors.IsDiskFull(error))
        {
            ReportFull();
            return false;
        }
    }

    // A copy-on-write volume may compress, so it gets random bytes: zeros would take no space.
    private void Fill(IFile file, long bytes)
    {
        if (_files.TraitsOf(_directory).KeepsRoom)
        {
            (file as IAllocatingFile)?.TryAllocate(bytes);
            file.Preallocate(bytes);
            return;
        }

        byte[] step = new byte[Math.Max(0, bytes - file.Length)];
        RandomNumberGenerator.Fill(step);
        file.Write(step, file.Length);
    }

    private bool Release()
    {
        _heldBytes = 0;
        if (!_files.FileExists(_path))
            return false;
        _files.Delete(_path);
        _files.FlushDirectory(_directory);
        return true;
    }

    private void Tell(bool isRoomy)
    {
        if (isRoomy)
        {
            NodeLogMessages.AdmitsAgain(_logger, _directory);
            return;
        }

        NodeLogMessages.RefusesPuts(_logger, _directory);
        BecameFull?.Invoke();
    }
}
