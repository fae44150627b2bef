using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Tests.Routing;

/// <summary>Table-driven tests of the router's next step. Each row is a response status, and each column is a kind of request.</summary>
internal sealed class RoutedCallTests
{
    private const string Node = "n2";
    private static readonly string[] s_nodes = ["n2", "n3"];

    // A write is in doubt if an earlier attempt was sent and got no response.
    private const string Table = """
        answer                 read          validate      lock          admission     write              write in doubt
        Ok                     Answered      Answered      Answered      Answered      Answered           Answered
        Decided                Answered      Answered      Answered      Answered      Answered           Answered
        Missing                Answered      Answered      Answered      Answered      Answered           Answered
        Live                   Answered      Answered      Answered      Answered      Failed             OutcomeUnknown
        Expired                Answered      Answered      Answered      Answered      Failed             OutcomeUnknown
        Deadlock               Answered      Answered      Answered      Answered      Failed             OutcomeUnknown
        Waiting                Answered      Answered      Answered      Answered      Failed             OutcomeUnknown
        NotLeader              Refused       Refused       Refused       Refused       Refused            Refused
        TimedOut               Refused       Refused       Refused       Refused       Refused            Refused
        Faulted                Refused       Refused       Refused       Refused       Refused            Refused
        OutcomeUnknown         Refused       Refused       Refused       Refused       Refused            Refused
        AheadOfOracle          Refused       Refused       Refused       Refused       Failed             OutcomeUnknown
        Overloaded             Refused       Refused       Answered      Answered      Refused            Refused
        WrongShard             MapOutdated   MapOutdated   MapOutdated   MapOutdated   MapOutdated        MapOutdated
        Locked                 LockMet       LockMet       LockMet       LockMet       LockMet            LockMet
        PessimisticallyLocked  Failed        Failed        Answered      Failed        Ready              Ready
        Conflict               Failed        Answered      Answered      Failed        Failed             OutcomeUnknown
        HistoryGone            Failed        Answered      Failed        Failed        Failed             OutcomeUnknown
        ConditionFailed        Failed        Failed        Failed        Failed        Answered           OutcomeUnknown
        TooOld                 Failed        Failed        Failed        Failed        TimestampOutdated  OutcomeUnknown
        """;

    [Test]
    public void Each_response_status_maps_to_its_next_step()
    {
        string[][] rows = [.. Table.Split('\n').Skip(1).Select(static row => row.Split(' ', StringSplitOptions.RemoveEmptyEntries))];
        ShardRequest[] requests = [Get(), Validate(age: 5), LockFirst(), Admission(), Write(), Write()];
        Assert.Multiple(() =>
        {
            Assert.That(rows.Select(static row => Enum.Parse<ShardStatus>(row[0])),
                Is.EquivalentTo(Enum.GetValues<ShardStatus>().Except([ShardStatus.None])), "every answer has a row");
            foreach (string[] row in rows)
            {
                for (int i = 0; i < requests.Length; i++)
                {
                    RoutedCall call = new();
                    if (i == requests.Length - 1)
                        call.OnBrokenLink(requests[i], "n3", "link lost", mayHaveLeft: true);
                    call.OnSending();
                    call.OnAnswer(requests[i], Node,
                        new ShardResponse { Status = Enum.Parse<ShardStatus>(row[0]), Timestamp = new Timestamp(9) });
                    Assert.That(call.State.ToString(), Is.EqualTo(row[i + 1].Trim()),
                        $"{row[0]} to {requests[i].GetType().Name}, in doubt: {call.IsInDoubt}");
                }
            }
        });
    }

    [Test]
    public void R20_A_transaction_waits_only_for_the_lock_of_a_younger_one()
    {
        Assert.Multiple(() =>
        {
            Assert.That(AfterLock(Get(), isDecided: true), Is.EqualTo(CallState.Ready));
            Assert.That(AfterLock(Get(), isDecided: false), Is.EqualTo(CallState.LockWait));
            Assert.That(AfterLock(Validate(age: 5), isDecided: false), Is.EqualTo(CallState.LockWait), "the lock is of 7");
            Assert.That(AfterLock(Validate(age: 8), isDecided: false), Is.EqualTo(CallState.Answered));
            Assert.That(AfterLock(Prewrite(age: 5), isDecided: false), Is.EqualTo(CallState.LockWait));
            Assert.That(AfterLock(Prewrite(age: 8), isDecided: false), Is.EqualTo(CallState.Failed));
            Assert.That(AfterLock(Write(), isDecided: false), Is.EqualTo(CallState.LockWait), "it holds nothing elsewhere");
        });
    }

    [Test]
    public void A_round_ends_when_all_replicas_were_tried_or_the_shard_is_busy()
    {
        RoutedCall call = new();
        Refuse(call, "n2");
        Assert.That(call.TryEndRound(s_nodes), Is.False, "n3 was not asked yet");
        Refuse(call, "n3");
        Assert.That((call.TryEndRound(s_nodes), call.RoundCount, call.WasAsked("n3")), Is.EqualTo((true, 1, false)));
        call.OnAnswer(Get(), "n2", new ShardResponse { Status = ShardStatus.Overloaded });
        Assert.That(call.TryEndRound(s_nodes), Is.True, "another replica would not help");
    }

    [Test]
    public void A_hinted_leader_is_tried_before_the_round_ends()
    {
        RoutedCall call = new();
        call.OnAnswer(Get(), "n2", new ShardResponse { Status = ShardStatus.NotLeader, LeaderNode = "n4" });
        Assert.That((call.Hint, call.TryEndRound(["n2"])), Is.EqualTo(("n4", false)));
        Refuse(call, "n4");
        Assert.That((call.Hint, call.TryEndRound(["n2"])), Is.EqualTo(((string?)null, true)));
    }

    [Test]
    public void A_write_that_meets_only_full_queues_fails_after_some_rounds_and_a_read_keeps_trying([Values] bool isWrite)
    {
        RoutedCall call = new();
        ShardRequest request = isWrite ? Write() : Get();
        for (int round = 0; round < RoutedCall.OverloadRoundsMax; round++)
        {
            call.OnQueueFull(request, Node, "full");
            Assert.That(call.State, Is.EqualTo(CallState.Refused));
            call.BeginRound();
        }

        call.OnQueueFull(request, Node, "full");
        Assert.That(call.State, Is.EqualTo(isWrite ? CallState.Failed : CallState.Refused));
    }

    private static void Refuse(RoutedCall call, string node) =>
        call.OnAnswer(Get(), node, new ShardResponse { Status = ShardStatus.NotLeader });

    private static CallState AfterLock(ShardRequest request, bool isDecided)
    {
        LockRecord met = new() { Transaction = new OperationId(1, 1), Start = new Timestamp(7), MinimumCommit = default, Primary = [1] };
        ShardResponse response = new() { Status = ShardStatus.Locked, Lock = met, LockedKey = [1] };
        RoutedCall call = new();
        call.OnAnswer(request, Node, response);
        call.OnLockExamined(request, response, isDecided);
        return call.State;
    }

    private static GetRequest Get() => new() { Key = new byte[] { 1 } };

    private static ValidateRequest Validate(ulong age) =>
        new()
        {
            Transaction = new OperationId(2, 2),
            Start = default,
            Age = new Timestamp(age),
            Commit = default
        };

    private static PessimisticLockRequest LockFirst() =>
        new()
        {
            Transaction = new OperationId(2, 2),
            Age = default,
            Key = new byte[] { 1 },
            Start = default
        };

    private static AdmissionRequest Admission() => new() { Call = new OperationId(2, 2) };

    private static WriteRequest Write() =>
        new() { Id = new OperationId(2, 2), KnownTimestamp = default, Writes = [] };

    private static WriteRequest Prewrite(ulong age) => Write() with { Step = WriteStep.Prewrite, Age = new Timestamp(age) };
}
