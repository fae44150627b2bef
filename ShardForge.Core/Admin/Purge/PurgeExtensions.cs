namespace ShardForge.Admin;

/// <summary>Runs a purge from its start to its end.</summary>
public static class PurgeExtensions
{
    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(250);

    /// <summary>
    /// Starts a purge, and waits until no node has a file with data from before this call. That erases what has been deleted or dropped,
    /// encrypts existing data and rotates the data keys. See <see cref="IClusterAdmin.StartPurgeAsync"/>.
    /// </summary>
    /// <param name="admin">The administration API of any node.</param>
    /// <param name="progress">Receives the status several times a second, or null.</param>
    /// <param name="bytesPerSecond">The rate at which each node rewrites SSTables, or null for 64 MiB.</param>
    /// <param name="cancellationToken">Ends the wait. The purge goes on.</param>
    /// <exception cref="InvalidOperationException">Somebody has cancelled the purge.</exception>
    public static async Task<PurgeStatus> PurgeAsync(
        this IClusterAdmin admin, IProgress<PurgeStatus>? progress = null, long? bytesPerSecond = null,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(admin);
        await admin.StartPurgeAsync(bytesPerSecond, cancellationToken).ConfigureAwait(false);
        return await admin.WaitForPurgeAsync(progress, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Waits until the running purge has ended, or a later one that has replaced it. Returns at once if none is running.</summary>
    /// <param name="admin">The administration API of any node.</param>
    /// <param name="progress">Receives the status several times a second, or null.</param>
    /// <param name="cancellationToken">Ends the wait. The purge goes on.</param>
    /// <exception cref="InvalidOperationException">The purge was cancelled.</exception>
    public static async Task<PurgeStatus> WaitForPurgeAsync(
        this IClusterAdmin admin, IProgress<PurgeStatus>? progress = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(admin);
        PurgeStatus status;
        while ((status = await admin.GetPurgeAsync(cancellationToken).ConfigureAwait(false)).State == PurgeState.Running)
        {
            progress?.Report(status);
            await Task.Delay(s_look, cancellationToken).ConfigureAwait(false);
        }

        return status.State != PurgeState.Cancelled ? status
            : throw new InvalidOperationException("The purge was cancelled, and files from before its start may be left.");
    }
}
