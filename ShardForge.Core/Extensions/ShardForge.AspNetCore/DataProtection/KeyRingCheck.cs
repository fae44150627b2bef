using Microsoft.Extensions.Hosting;

namespace ShardForge.AspNetCore.DataProtection;

/// <summary>Refuses the start of a host that cannot use its keys. Data Protection would only log that, and fail each login.</summary>
internal sealed class KeyRingCheck(KeyRingStore store) : IHostedService
{
    public async Task StartAsync(CancellationToken cancellationToken)
    {
        try
        {
            await store.ChangeAsync(static _ => false, cancellationToken).ConfigureAwait(false);
        }
        catch (ShardForgeException error) when (error.IsTransient)
        {
            // A host may start before its cluster serves. Data Protection then reads the keys when it first needs them.
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            // The host was told to stop, which is no failure.
        }
    }

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
}
