using System.Collections.Concurrent;
using System.Collections.Immutable;
using ShardForge.Admin;

namespace ShardForge.Node.Services;

/// <summary>The application's services in this process and, through their reports, on the other nodes. Thread-safe.</summary>
/// <remarks>
/// Nodes send their reports unasked, because a leader may be on a client node, and nobody polls those. A service that fails moves from
/// copy to copy, so the failures of all copies are added up, and a run that goes well on one copy clears those of the others.
/// </remarks>
internal sealed class ServiceBoard(TimeProvider time)
{
    private const int FailuresReported = 3;

    private static readonly TimeSpan s_reportLife = TimeSpan.FromSeconds(8);

    private readonly ConcurrentDictionary<string, (ServiceReport Report, long At)> _reports = new(StringComparer.Ordinal);
    private ImmutableList<ServiceEntry> _own = [];

    public TimeProvider Time => time;

    /// <summary>The node that this process runs its services on. It changes if the process takes over a shared directory.</summary>
    public string NodeId { get; set; } = "";

    public IEnumerable<ServiceState> Own => Volatile.Read(ref _own).Select(static entry => entry.State);

    public ServiceEntry Add(string name, bool isElected)
    {
        ServiceEntry entry = new(this, name, isElected);
        ImmutableInterlocked.Update(ref _own, own => own.Add(entry));
        return entry;
    }

    public void Remove(ServiceEntry entry) => ImmutableInterlocked.Update(ref _own, own => own.Remove(entry));

    public void Learn(ServiceReport report) => _reports[report.Node] = (report, time.GetTimestamp());

    /// <summary>Returns what the other nodes have to know, which is nothing for a mere candidate or a consumer that works.</summary>
    public ServiceState[] Report(Func<string, bool> isReachable) =>
    [
        .. Collect(isReachable).SelectMany(static service => service).Where(each => each.Node == NodeId).Select(static each => each.State)
            .Where(static state => state is { IsElected: true, RunsFor: not null } or { Failures: > 0 } or { WaitsFor: not null }),
    ];

    /// <summary>Adds the leader services to a status, and the problems of all services.</summary>
    public ClusterStatus AddTo(ClusterStatus status, Func<string, bool> isReachable)
    {
        List<LeaderServiceStatus> services = [.. status.LeaderServices];
        List<HealthProblem> problems = [];
        foreach (Copy[] copies in Collect(isReachable))
        {
            ServiceState state = copies[0].State;
            Copy? running = FindRunning(copies);
            Copy? failed = copies.Where(static copy => copy.State.Failures > 0).MinBy(static copy => copy.State.SinceLastError);
            int failures = copies.Sum(static copy => copy.State.Failures);
            if (state.IsElected)
            {
                services.Add(new LeaderServiceStatus
                {
                    Name = state.Name,
                    LeaderNodeId = running?.Node,
                    Failures = failures,
                    LastError = running?.State.WaitsFor ?? failed?.State.LastError,
                });
            }

            if (running?.State.WaitsFor is { } reason)
            {
                problems.Add(HealthProblem.Degraded(HealthProblemKinds.ServiceFailing, running.Node,
                    $"The service \"{state.Name}\" on node {running.Node} waits for its table: {reason}",
                    "Create the table, or correct its name. The service then continues with a reset."));
            }
            else if (failures >= FailuresReported)
            {
                problems.Add(HealthProblem.Degraded(HealthProblemKinds.ServiceFailing, failed!.Node,
                    $"The service \"{state.Name}\" has failed {failures:N0} times in a row, last on node {failed.Node}: "
                    + failed.State.LastError, "Remove the cause, which that node has logged. The service keeps being started again."));
            }
        }

        return services.Count + problems.Count == 0 ? status : status with
        {
            LeaderServices = services,
            Health = problems.Count > 0 && status.Health == ClusterHealth.Healthy ? ClusterHealth.Degraded : status.Health,
            Problems = [.. status.Problems, .. problems.Select(static problem => problem.ToString())],
            ProblemDetails = [.. status.ProblemDetails, .. problems],
        };
    }

    // A leader that was paused may not know yet that a later term has begun.
    private static Copy? FindRunning(Copy[] copies) =>
        copies.Where(static copy => copy.State.RunsFor is not null).MinBy(static copy => copy.State.RunsFor);

    /// <summary>Returns the copies of each service, without the failures that are over. One that runs on every copy stands alone.</summary>
    private List<Copy[]> Collect(Func<string, bool> isReachable)
    {
        List<Copy> all = [.. Volatile.Read(ref _own).Select(entry => new Copy(NodeId, entry.State, entry))];
        foreach (KeyValuePair<string, (ServiceReport Report, long At)> known in _reports)
        {
            if (time.GetElapsedTime(known.Value.At) > s_reportLife)
                _reports.TryRemove(known);
            else if (known.Key != NodeId && isReachable(known.Key))
                all.AddRange(known.Value.Report.Services.Select(state => new Copy(known.Key, state, Entry: null)));
        }

        return [.. all.OrderBy(static copy => copy.State.Name, StringComparer.Ordinal)
            .ThenBy(static copy => copy.Node, StringComparer.Ordinal)
            .GroupBy(static copy => (copy.State.Name, copy.State.IsElected ? null : copy.Node))
            .Select(static copies => WithoutOldFailures([.. copies]))];
    }

    private static Copy[] WithoutOldFailures(Copy[] copies)
    {
        if (FindRunning(copies)?.State is not { RunsFor: { } runsFor } running
            || (!running.HasProgressed && copies.Any(copy => copy.State.Failures > 0 && runsFor < copy.State.Probation)))
        {
            return copies;
        }

        Array.ForEach(copies, copy => copy.Entry?.ForgetFailuresBefore(runsFor));
        return Array.ConvertAll(copies, static copy => copy with { State = copy.State with { Failures = 0, LastError = null } });
    }

    private sealed record Copy(string Node, ServiceState State, ServiceEntry? Entry);
}
