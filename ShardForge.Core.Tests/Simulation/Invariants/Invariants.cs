namespace ShardForge.Tests.Simulation;

/// <summary>What the checks of the protocol's invariants share.</summary>
/// <remarks>
/// These checks watch all nodes through hooks, and so see a second leader or a write below a read when it happens, whatever the workload.
/// A client would notice only if it read the right key at the right moment. They take no lock of the library and change nothing.
/// </remarks>
internal static class Invariants
{
    private static bool s_areOn;

    /// <summary>Whether the running process belongs to the cluster that is checked.</summary>
    public static bool Apply => s_areOn && Scheduler.Current.Process.IsOfCluster;

    public static StoreModel Store { get; private set; } = new();

    public static void Begin()
    {
        (s_areOn, Store) = (true, new());
        Churn.Reset();
        CommitInvariants.Reset();
        LeaseInvariants.Reset();
        LooseWork.Reset();
        RaftInvariants.Reset();
        SkippingInvariants.Reset();
        TimestampInvariants.Reset();
    }

    /// <summary>Ends the checks, so that a workload may open further clusters inside a node's process.</summary>
    public static void End() => s_areOn = false;

    /// <summary>Fails the run for something that the running process does, unless that is not checked.</summary>
    public static void Fail(string deed)
    {
        if (Apply)
            Report.Fail($"{Scheduler.Current.Process.Name} {deed}.");
    }

    /// <summary>Checks the result of a call before its caller gets it.</summary>
    public static async ValueTask<T> ThenAsync<T>(ValueTask<T> call, Action<T> check)
    {
        T result = await call.ConfigureAwait(false);
        if (Apply)
        {
            using Outside outside = new();
            check(result);
        }

        return result;
    }
}
