using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Replication.Apply;

/// <summary>One generation of a replica's engine, with a count of its readers, so that closing the engine can wait for them.</summary>
/// <remarks>What is wrong with the generation's files is noted here too, and so ends when they are replaced.</remarks>
/// <param name="engine">The open engine.</param>
/// <param name="generation">The generation's number.</param>
/// <param name="damaged">Called on any thread when the files are found to be corrupt.</param>
internal sealed class EngineHandle(IStorageEngine engine, long generation, Action<Exception>? damaged = null)
{
    private const long Closing = 1L << 62;

    /// <summary>The number of reads that must fail with an I/O error before the files count as corrupt.</summary>
    private const int ReadErrorsMax = 3;

    private readonly TaskCompletionSource _left = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _users;
    private Exception? _damage;
    private volatile string? _divergence;
    private int _readErrors;

    public IStorageEngine Engine { get; } = engine;

    public long Generation { get; } = generation;

    /// <summary>Whether somebody waits to close the engine, so that a slow reader should exit.</summary>
    public bool IsClosing => Volatile.Read(ref _users) >= Closing;

    /// <summary>The error that has shown a file to be corrupt or unreadable, or null.</summary>
    public Exception? Damage => Volatile.Read(ref _damage);

    /// <summary>A sentence that says from which replicas this one differs, or null.</summary>
    public string? Divergence { get => _divergence; set => _divergence = value; }

    public bool IsSound => Damage is null && _divergence is null;

    /// <summary>Whether a read's error may come from the files. A shortage, or an object store that is down, does not.</summary>
    public static bool MayBeDamage(Exception error) => error is CorruptionException or IOException && !Faults.IsTransient(error);

    /// <summary>Records that a read of the engine has failed.</summary>
    public void NoteReadError(Exception error)
    {
        if (MayBeDamage(error) && (error is CorruptionException || Interlocked.Increment(ref _readErrors) >= ReadErrorsMax)
            && Interlocked.CompareExchange(ref _damage, error, null) is null)
            damaged?.Invoke(error);
    }

    /// <summary>Records that a check has found no error.</summary>
    /// <param name="covered">The damage that was known before the check and that the check would have found, or null.</param>
    public void NoteIntact(Exception? covered)
    {
        Volatile.Write(ref _readErrors, 0);
        Interlocked.CompareExchange(ref _damage, null, covered);
    }

    /// <summary>Registers a reader. Returns false if the engine is being closed; otherwise call <see cref="Exit"/> afterwards.</summary>
    public bool TryEnter()
    {
        if (Interlocked.Increment(ref _users) < Closing)
            return true;
        Exit();
        return false;
    }

    public void Exit()
    {
        if (Interlocked.Decrement(ref _users) == Closing)
            _left.TrySetResult();
    }

    /// <summary>Refuses new readers, waits for the current ones (at most one scan page each), and disposes the engine.</summary>
    public async ValueTask CloseAsync()
    {
        if (Interlocked.Add(ref _users, Closing) != Closing)
            await _left.Task.ConfigureAwait(false);
        await Engine.DisposeAsync().ConfigureAwait(false);
    }
}
