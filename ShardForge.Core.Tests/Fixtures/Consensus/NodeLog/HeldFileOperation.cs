using ShardForge.Testing;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Blocks the thread of the next file operation of a kind, until it is released or disposed.</summary>
internal sealed class HeldFileOperation : IDisposable
{
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(60);

    private readonly TaskCompletionSource _reached = new(TaskCreationOptions.RunContinuationsAsynchronously), _released = new();

    public HeldFileOperation(FaultyFileSystem files, FileOperationKind kind, string pathEnd = "") => files.BeforeOperation += operation =>
    {
        if (operation.Kind == kind && operation.Path.EndsWith(pathEnd, StringComparison.Ordinal) && _reached.TrySetResult())
            _released.Task.Wait(s_patience);
    };

    public Task ReachedAsync() => _reached.Task.WaitAsync(s_patience);

    /// <summary>Checks that none of the tasks ends while the operation is held, then releases it and waits for them.</summary>
    public async Task ReleaseAwaitedByAsync(params Task[] tasks)
    {
        await ReachedAsync();
        await Task.Delay(30);
        bool[] haveEnded = [.. tasks.Select(static task => task.IsCompleted)];
        Release();
        await Task.WhenAll(tasks).WaitAsync(s_patience);
        Assert.That(haveEnded, Is.All.False, "nothing ends before the held operation");
    }

    public void Release() => _released.TrySetResult();

    public void Dispose() => Release();
}
