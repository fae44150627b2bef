namespace ShardForge.Replication.Reads;

/// <summary>Fills a <see cref="PrefixFilter"/> on the pool, a step at a time, behind whatever else waits there.</summary>
/// <remarks>It ends with the leadership, as the filter does. The engine is entered for each step, so a replica that closes waits for one.
/// </remarks>
internal sealed class PrefixFilling(ReplicaCore core, LeaderState leader, PrefixFilter filter) : ReplicaPart(core), IThreadPoolWorkItem
{
    public void Queue() => ThreadPool.UnsafeQueueUserWorkItem(this, preferLocal: false);

    public void Execute()
    {
        if (leader.IsLost || !TryEnterEngine(out EngineHandle? engine))
            return;
        try
        {
            if (filter.Fill(engine.Engine))
                Queue();
        }
        catch (Exception)
        {
            // Searches read the engine as before, and so meet what is wrong with it and tell their callers.
            filter.GiveUp();
        }
        finally
        {
            engine.Exit();
        }
    }
}
