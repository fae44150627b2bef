namespace ShardForge.Metadata;

/// <summary>Runs the steps of placement in the background, and logs their errors.</summary>
internal static class MetadataLoop
{
    /// <summary>
    /// Runs a step. The task never faults: an error ends the step and is logged, and a later round starts the step again if it is still
    /// needed.
    /// </summary>
    public static async Task RunAsync(MetadataOptions options, Func<Task> loop, CancellationToken stop)
    {
        try
        {
            await loop().ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            // The node is stopping.
        }
        catch (Exception error)
        {
            MetadataLog.UpkeepFailed(options.Logger, options.NodeId, error);
        }
    }
}
