using ShardForge.Replication.Apply;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;

namespace ShardForge.Replication.Copies;

/// <summary>Reads a replica's whole state as of one log index, a part at a time, while the replica goes on applying entries.</summary>
/// <remarks>
/// The state is held by one iterator and not by an engine snapshot, because a compaction filter may drop versions that a snapshot sees.
/// The engine is entered only for each part, so a slow reader does not delay closing it. Reads must not overlap.
/// </remarks>
/// <param name="index">The index at which the apply loop is to open the reader, if the caller does not open it.</param>
internal sealed class ReplicaStateReader(LogIndex index = default) : IDisposable
{
    private static readonly StorageScanOptions s_scan = new() { BypassesCache = true };

    private readonly TaskCompletionSource<bool> _opened = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private IStorageIterator? _iterator;
    private bool _hasEntry, _isDescending;

    public LogIndex Index => index;

    /// <summary>Completes with true once the reader is open, and with false if it never will be.</summary>
    public Task<bool> Opened => _opened.Task;

    /// <summary>The engine that is read. It is set once the reader is open.</summary>
    public EngineHandle Engine { get; private set; } = null!;

    public ShardShape Shape { get; private set; } = null!;

    /// <summary>Fixes the state that is read. The call reads no file and never throws, because the apply loop makes it.</summary>
    public void Open(EngineHandle engine, ShardShape shape)
    {
        (Engine, Shape) = (engine, shape);
        if (engine.TryEnter())
        {
            try
            {
                Volatile.Write(ref _iterator, engine.Engine.Scan(KeyRange.All, s_scan));
            }
            catch (Exception)
            {
                // The replica's own reads and writes meet a lasting error too, and report it.
                Miss();
            }
            finally
            {
                engine.Exit();
            }
        }

        if (_iterator is null || !_opened.TrySetResult(true))
            Dispose();
    }

    /// <summary>Records that the reader will not be opened. The call does nothing if it is open.</summary>
    public void Miss() => _opened.TrySetResult(false);

    /// <summary>Returns the applied state, whose index is zero in an empty replica. Call this once, before <see cref="Read"/>.</summary>
    public ReplicaStateRecord Begin(bool isDescending) => Enter(iterator =>
    {
        ReplicaStateRecord state = iterator.Seek(ReplicaStateRecord.Key) && iterator.Key.SequenceEqual(ReplicaStateRecord.Key)
            ? ReplicaStateRecord.Read(iterator.Value) : default;
        (_isDescending, _hasEntry) = (isDescending, isDescending ? iterator.SeekLast() : iterator.SeekFirst());
        return state;
    });

    /// <summary>Passes on the next entries, except the state record. Returns their size, which is zero after the last one.</summary>
    /// <exception cref="ObjectDisposedException">The engine was closed or replaced.</exception>
    public long Read(int bytesTarget, Action<ReadOnlySpan<byte>, ReadOnlySpan<byte>> take) => Enter(iterator =>
    {
        long bytes = 0;
        for (; _hasEntry && bytes < bytesTarget; _hasEntry = _isDescending ? iterator.MovePrevious() : iterator.MoveNext())
        {
            // The record of the last cleanup holds this engine's sizes. Without it, a copy measures its own.
            if (iterator.Key.SequenceEqual(ReplicaStateRecord.Key) || iterator.Key.SequenceEqual(SplitCleanup.RecordKey))
                continue;
            take(iterator.Key, iterator.Value);
            bytes += iterator.Key.Length + iterator.Value.Length;
        }

        return bytes;
    });

    public void Dispose()
    {
        Miss();
        Interlocked.Exchange(ref _iterator, null)?.Dispose();
    }

    private T Enter<T>(Func<IStorageIterator, T> read)
    {
        IStorageIterator? iterator = _iterator;
        ObjectDisposedException.ThrowIf(iterator is null || !Engine.TryEnter(), this);
        try
        {
            return read(iterator);
        }
        catch (CorruptionException error)
        {
            Engine.NoteReadError(error);
            throw;
        }
        finally
        {
            Engine.Exit();
        }
    }
}
