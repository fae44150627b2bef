using System.Text;

namespace ShardForge.AspNetCore.SignalR;

/// <summary>The copies that may have connections to a hub. A connection that none of them has does not exist.</summary>
/// <remarks>
/// <code>
/// signalr-copies/{databases}/{hub}/{copy}    the id of the copy
/// </code>
/// A copy writes its key before it takes its first connection, and renews it until it stops. The key of a killed copy expires.
/// </remarks>
internal sealed class Roster(SharedKeys keys, string hub) : IAsyncDisposable
{
    private static readonly TimeSpan s_lifetime = TimeSpan.FromMinutes(1), s_renewal = TimeSpan.FromSeconds(15);
    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(250), s_leavePatience = TimeSpan.FromSeconds(2);

    private readonly string _path = $"signalr-copies/{hub}/";
    private readonly CancellationTokenSource _stopping = new();
    private readonly TaskCompletionSource _joined = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Lock _gate = new();
    private volatile Task? _loop;

    public string Self { get; } = Guid.NewGuid().ToString("N");

    /// <summary>Whether this copy may be listed. Only then does a caller wait for its answer.</summary>
    public bool IsJoined => _loop is not null;

    /// <returns>A task after which this copy is listed.</returns>
    public Task JoinAsync()
    {
        lock (_gate)
            _loop ??= SharedKeys.StartLoop(RunAsync);
        return _joined.Task;
    }

    /// <returns>Null if the cluster does not answer, or may have copies of version 0.7, which do not list themselves.</returns>
    public async Task<List<string>?> ListOthersAsync(CancellationToken cancellationToken)
    {
        if (!keys.Node.HasHubRosters)
            return null;
        List<string> copies = [];
        Task scan = keys.ScanAsync(_path, (_, copy) => copies.Add(Encoding.UTF8.GetString(copy)), cancellationToken);
        await scan.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return scan.IsCompletedSuccessfully ? copies.FindAll(copy => copy != Self) : null;
    }

    public async ValueTask DisposeAsync()
    {
        Task loop;
        lock (_gate)
            loop = _loop ??= Task.CompletedTask;
        if (!_stopping.IsCancellationRequested)
            await _stopping.CancelAsync().ConfigureAwait(false);
        await loop.ConfigureAwait(false);
        _joined.TrySetCanceled(CancellationToken.None);
        _stopping.Dispose();
    }

    private async Task RunAsync()
    {
        byte[] key = keys.KeyOf(_path + Self);
        while (!_stopping.IsCancellationRequested)
        {
            Task write = keys.WriteAsync(new WriteBatch().Put(key, Encoding.UTF8.GetBytes(Self), s_lifetime), _stopping.Token);
            await write.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (write.IsCompletedSuccessfully)
                _joined.TrySetResult();
            await Task.Delay(write.IsCompletedSuccessfully ? s_renewal : s_pause, _stopping.Token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        using CancellationTokenSource patience = new(s_leavePatience);
        await keys.WriteAsync(new WriteBatch().Delete(key), patience.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }
}
