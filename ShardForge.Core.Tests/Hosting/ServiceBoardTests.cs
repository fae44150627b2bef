using Microsoft.Extensions.Time.Testing;
using ShardForge.Admin;
using ShardForge.Node.Services;

namespace ShardForge.Tests.Hosting;

/// <summary>How the runs and failures of a service on several copies add up to one status.</summary>
public sealed class ServiceBoardTests
{
    private static readonly ClusterStatus s_healthy = new() { NodeId = "a", ClusterName = "c", Health = ClusterHealth.Healthy };
    private static readonly ServiceState s_job = new("job", IsElected: true);
    private FakeTimeProvider _time = null!;
    private ServiceBoard _board = null!;

    private ClusterStatus Status => _board.AddTo(s_healthy, static node => node != "gone");

    [SetUp]
    public void Begin()
    {
        _time = new();
        _board = new(_time) { NodeId = "a" };
    }

    [Test]
    public void The_leader_is_the_reachable_copy_whose_run_began_last_until_its_report_expires()
    {
        using ServiceEntry own = _board.Add("job", isElected: true);
        own.BeginRun();
        _time.Advance(TimeSpan.FromMinutes(1));
        _board.Learn(new("b", [s_job with { RunsFor = TimeSpan.FromSeconds(5) }]));
        _board.Learn(new("gone", [s_job with { RunsFor = TimeSpan.FromSeconds(1) }]));
        _time.Advance(TimeSpan.FromSeconds(7));
        Assert.That(Status.LeaderServices.Single().LeaderNodeId, Is.EqualTo("b"));
        _time.Advance(TimeSpan.FromSeconds(2));
        Assert.That(Status.LeaderServices.Single().LeaderNodeId, Is.EqualTo("a"));

        // A report under the process's own name says nothing that its entries do not know better.
        _board.Learn(new("a", [s_job with { RunsFor = TimeSpan.Zero }]));
        own.EndRun();
        Assert.That(Status.LeaderServices.Single().LeaderNodeId, Is.Null);
    }

    [Test]
    public void The_third_failure_of_all_copies_together_is_a_problem_that_names_the_latest()
    {
        using ServiceEntry own = _board.Add("job", isElected: true);
        Fail(own);
        _time.Advance(TimeSpan.FromSeconds(5));
        _board.Learn(new("b", [s_job with { Failures = 1, LastError = "Old.", SinceLastError = TimeSpan.FromSeconds(9) }]));
        Assert.That((Status.Health, Status.LeaderServices.Single().Failures), Is.EqualTo((ClusterHealth.Healthy, 2)));
        Assert.That(Status.LeaderServices.Single().LastError, Is.EqualTo("IOException: no paper."));

        _board.Learn(new("c", [s_job with { Failures = 1, LastError = "New.", SinceLastError = TimeSpan.FromSeconds(1) }]));
        Assert.That(Status.Health, Is.EqualTo(ClusterHealth.Degraded));
        Assert.That(Status.Problems, Has.One.Contains("3 times in a row, last on node c: New."));
        Assert.That(_board.AddTo(s_healthy with { Health = ClusterHealth.Unhealthy }, static _ => true).Health,
            Is.EqualTo(ClusterHealth.Unhealthy));
    }

    [Test]
    public void The_copies_of_a_consumer_that_runs_everywhere_fail_separately()
    {
        ServiceState failing = new("cache", IsElected: false) { Failures = 2, LastError = "No." };
        using ServiceEntry own = _board.Add("cache", isElected: false);
        own.BeginRun();
        own.NoteProgress();
        _board.Learn(new("b", [failing]));
        _board.Learn(new("c", [failing]));
        Assert.That(Status.Problems, Is.Empty);
        _board.Learn(new("c", [failing with { Failures = 3 }]));
        Assert.That(Status.Problems, Has.Count.EqualTo(1).And.One.Contains("last on node c"));
        Assert.That(Status.LeaderServices, Is.Empty);
    }

    [TestCase(5, 0)]
    [TestCase(20, 1)]
    public void Progress_on_another_copy_clears_for_good_only_the_failures_from_before_its_run(int runSeconds, int failuresLeft)
    {
        using ServiceEntry own = _board.Add("job", isElected: true);
        Fail(own);
        _time.Advance(TimeSpan.FromSeconds(8));
        _board.Learn(new("b", [s_job with { RunsFor = TimeSpan.FromSeconds(runSeconds), HasProgressed = true }]));
        Assert.That(Status.LeaderServices.Single(), Has.Property("Failures").Zero.And.Property("LastError").Null);
        _board.Learn(new("b", []));
        Assert.That(Status.LeaderServices.Single().Failures, Is.EqualTo(failuresLeft));
    }

    [Test]
    public void A_process_reports_only_its_own_services_that_lead_fail_or_wait()
    {
        using ServiceEntry candidate = _board.Add("candidate", isElected: true), leader = _board.Add("leader", isElected: true),
            working = _board.Add("working", isElected: false), failing = _board.Add("failing", isElected: false),
            waiting = _board.Add("waiting", isElected: false);
        Array.ForEach([leader, working, waiting], static entry => entry.BeginRun());
        Fail(failing);
        waiting.NoteWait("Is it\nmissing?");
        _board.Learn(new("b", [s_job with { RunsFor = TimeSpan.Zero }]));
        Assert.That(Reported(), Is.EqualTo("failing leader waiting"));
        Assert.That(Status.Problems, Has.One.Contains("waits for its table: Is it missing?"));

        waiting.EndRun();
        failing.NoteProgress();
        Assert.That(Reported(), Is.EqualTo("leader"));
        _board.Remove(leader);
        Assert.That(Reported(), Is.Empty);

        string Reported() => string.Join(' ', _board.Report(static _ => true).Select(static state => state.Name));
    }

    [Test]
    public void The_probation_is_twice_the_failed_run_and_between_ten_seconds_and_ten_minutes()
    {
        using ServiceEntry own = _board.Add("job", isElected: true);
        int[] runSeconds = [1, 9, 17, 34, 400, 599, 600];
        Assert.That(runSeconds.Select(seconds => Fail(own, seconds)).ToArray(), Is.EqualTo(new[] { 1, 2, 3, 1, 1, 2, 1 }));

        // A failure without a run, as of the election itself, does not count as a long run again.
        Assert.That(own.NoteFailure(new AggregateException(new IOException("a\n" + new string('x', 600)))), Is.EqualTo(2));
        Assert.That(own.State.LastError, Does.StartWith("IOException: a x").And.EndWith("…").And.Length.EqualTo(501));
    }

    [Test]
    public void The_progress_of_one_run_does_not_vouch_for_the_next()
    {
        using ServiceEntry own = _board.Add("job", isElected: true);
        own.BeginRun();
        own.NoteProgress();
        Fail(own);
        own.BeginRun();
        Assert.That(Status.LeaderServices.Single().Failures, Is.EqualTo(1));
    }

    private int Fail(ServiceEntry entry, int afterSeconds = 0)
    {
        entry.BeginRun();
        _time.Advance(TimeSpan.FromSeconds(afterSeconds));
        entry.EndRun();
        return entry.NoteFailure(new IOException("no paper"));
    }
}
