namespace ShardForge.Metadata;

/// <summary>Runs the metadata service's background loops, and logs their errors.</summary>
internal static class MetadataLoop
{
    /// <summary>
    /// Runs a loop until the node stops. The task never faults: an error ends the loop and is logged, and the node continues with the state
    /// that it has.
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
