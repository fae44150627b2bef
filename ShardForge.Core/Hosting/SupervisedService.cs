using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Node.Services;

namespace ShardForge.Hosting;

/// <summary>Runs the application's code on every copy or on the elected one, and starts it again when it fails.</summary>
/// <remarks>
/// A failure never reaches the host. Its cause is usually the same on all copies, such as a migration, and the hosts that it would end are
/// the database.
/// </remarks>
internal abstract partial class SupervisedService(IServiceProvider provider, string name, bool isElected) : BackgroundService
{
    // The first pause is longer than that of the other candidates, so that one of them takes over.
    private static readonly Backoff s_restarts = new(TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(30));

    protected IServiceProvider Provider => provider;

    protected ILogger Logger { get; } = GuardedLoggers.Of(provider.GetService<ILoggerFactory>()).CreateLogger("ShardForge.Hosting");

    protected ShardForgeCluster Node { get; private set; } = null!;

    /// <summary>Cancelled when the host's time for stopping is over.</summary>
    protected CancellationToken ShutdownLimit { get; private set; }

    public override Task StartAsync(CancellationToken cancellationToken)
    {
        Node = provider.GetRequiredService<ShardForgeCluster>();

        // The work must not join a TransactionScope in which the host is started. The base class starts it with Task.Run.
        Task starting;
        using (AsyncFlowControl? flow = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow())
            starting = base.StartAsync(cancellationToken);
        return starting;
    }

    public override async Task StopAsync(CancellationToken cancellationToken)
    {
        try
        {
            await base.StopAsync(ShutdownLimit = cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            // A callback that the application has registered on its token has thrown.
            LogFailedToStop(Logger, Node.NodeId, name, error);
        }
    }

    /// <summary>Runs the work until it fails, or until the token ends the run or the term.</summary>
    protected abstract Task RunAsync(ServiceEntry entry, CancellationToken ended);

    protected sealed override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using ServiceEntry entry = Node.Services.Add(name, isElected);
        while (!IsOver())
        {
            try
            {
                await (isElected ? Node.LeadAsync(entry, LeadAsync, stoppingToken) : RunHereAsync()).ConfigureAwait(false);
            }
            catch (Exception error)
            {
                if (IsOver())
                    return;
                int failures = entry.NoteFailure(error);
                if (isElected)
                    LogFailed(Logger, Node.NodeId, name, error);
                else
                    LogRestarts(Logger, Node.NodeId, name, s_restarts.After(failures), error);
                await s_restarts.WaitAsync(failures, Node.Services.Time, stoppingToken)
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }

        bool IsOver() => stoppingToken.IsCancellationRequested || Node.Node.Transactions.Stopping.IsCancellationRequested;

        async Task LeadAsync(CancellationToken ended)
        {
            LogElected(Logger, Node.NodeId, name);
            await RunAsync(entry, ended).ConfigureAwait(false);
        }

        async Task RunHereAsync()
        {
            entry.BeginRun();
            try
            {
                await RunAsync(entry, stoppingToken).ConfigureAwait(false);
            }
            finally
            {
                entry.EndRun();
            }
        }
    }

    /// <summary>Disposes an object that was created outside the container.</summary>
    protected static async ValueTask DisposeOfAsync(object? instance)
    {
        if (instance is IAsyncDisposable disposable)
            await disposable.DisposeAsync().ConfigureAwait(false);
        else
            (instance as IDisposable)?.Dispose();
    }

    [LoggerMessage(EventId = 1200, Level = LogLevel.Information, Message = "Node {Node}: was elected to run {Service}")]
    private static partial void LogElected(ILogger logger, string node, string service);

    [LoggerMessage(EventId = 1201, Level = LogLevel.Error, Message = "Node {Node}: {Service} failed; a new leader will be elected for it")]
    private static partial void LogFailed(ILogger logger, string node, string service, Exception error);

    [LoggerMessage(EventId = 1202, Level = LogLevel.Error, Message = "Node {Node}: {Service} failed, and is started again in {Pause}")]
    private static partial void LogRestarts(ILogger logger, string node, string service, TimeSpan pause, Exception error);

    [LoggerMessage(EventId = 1206, Level = LogLevel.Error, Message = "Node {Node}: {Service} failed while it was being stopped")]
    internal static partial void LogFailedToStop(ILogger logger, string node, string service, Exception error);
}
