using ShardForge.Storage;

namespace ShardForge.Replication.Apply;

/// <summary>One generation of a replica's engine, with a count of its readers, so that closing the engine can wait for them.</summary>
internal sealed class EngineHandle(IStorageEngine engine, long generation)
{
    private const long Closing = 1L << 62;

    private readonly TaskCompletionSource _left = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _users;

    public IStorageEngine Engine { get; } = engine;

    public long Generation { get; } = generation;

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
