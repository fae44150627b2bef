using System.Text;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>How the comparison of a schedule ended.</summary>
internal enum Verdict
{
    Same,
    Different,

    /// <summary>The runs diverged over a <c>40001</c> at <c>SERIALIZABLE</c>, where ShardForge may abort different transactions.</summary>
    SerializableAbort,

    /// <summary>Both servers found a deadlock, and chose different victims.</summary>
    DeadlockVictim,

    /// <summary>The runs diverged after several waiters had been woken together.</summary>
    WakeUpRace,

    /// <summary>The runs diverged at a point that depends on the order in which a statement locks its rows.</summary>
    RowOrder,
}

/// <summary>Compares a run on PostgreSQL with its replay, up to the first round in which they diverge.</summary>
internal sealed class ScheduleComparison
{
    private readonly IReadOnlyList<Round> _expected, _actual;

    public ScheduleComparison(IReadOnlyList<Round> expected, IReadOnlyList<Round> actual)
    {
        (_expected, _actual) = (expected, actual);
        SameRounds = expected.Zip(actual).TakeWhile(static pair => pair.First.Matches(pair.Second)).Count();
        Verdict = actual.SelectMany(static round => round.Answers).Any(IsNeverRight) ? Verdict.Different
            : SameRounds == expected.Count ? Verdict.Same : Explain(expected[SameRounds], actual[SameRounds]);
    }

    public Verdict Verdict { get; }

    public int SameRounds { get; }

    /// <summary>Whether every statement ended with the same answer and the tables differ nevertheless, as after a lost write.</summary>
    public bool HasOtherData => !_expected[^1].Matches(_actual[^1]) && Endings(_expected).SetEquals(Endings(_actual));

    /// <summary>The schedule as a script, with the answers as comments. After the first difference each server has its own part.</summary>
    public override string ToString()
    {
        StringBuilder script = new();
        Append(_expected.Take(SameRounds));
        script.AppendLine("-- From here on, PostgreSQL:");
        Append(_expected.Skip(SameRounds));
        script.AppendLine("-- but the server under test:");
        Append(_actual.Skip(SameRounds));
        return script.ToString();

        void Append(IEnumerable<Round> rounds)
        {
            foreach (Round round in rounds)
                script.AppendLine($"    {(round.Step.Sql == ScheduleGenerator.FinalRead ? "(final tables)" : round.Step)}  -- {round}");
        }
    }

    private static HashSet<(Step, string)> Endings(IEnumerable<Round> rounds) => [.. rounds.SkipLast(1)
        .SelectMany(static round => round.Answers).Where(static each => !each.IsWaiting).Select(static each => (each.Step, each.Text))];

    private static bool IsNeverRight(Answer answer) => answer.Text is Answer.Hangs or Answer.InternalError or "ERROR 0A000"
        || answer is { Text: Answer.SerializationFailure, Step.Level: Step.ReadCommitted };

    private static bool IsUnordered(Answer answer) => answer.Step.Kind == StepKind.Unordered;

    private Verdict Explain(Round expected, Round actual)
    {
        List<(Answer Expected, Answer Actual)> differing =
            [.. expected.Answers.Zip(actual.Answers).Where(static pair => pair.First.Text != pair.Second.Text)];
        if (differing.Exists(static pair => pair.Expected.Step.Level == Step.Serializable
            && (pair.Expected.Text == Answer.SerializationFailure || pair.Actual.Text == Answer.SerializationFailure)))
            return Verdict.SerializableAbort;
        if (differing.Exists(static pair => pair.Expected.Text == Answer.Deadlock || pair.Actual.Text == Answer.Deadlock)
            && expected.Answers.Any(static answer => answer.Text == Answer.Deadlock)
            && actual.Answers.Any(static answer => answer.Text == Answer.Deadlock))
            return Verdict.DeadlockVictim;

        // The winner of a race may not show until the final tables are read, so a race excuses every later round.
        List<Round> sofar = [.. _expected.Take(SameRounds + 1)];
        if (sofar.Exists(static round => round.HasRace))
            return Verdict.WakeUpRace;

        // A statement that waits in the middle of its rows holds an unknown part of them. That decides whether another statement can
        // have one of these rows, and for whom a second waiter waits. It also decides which of several obstacles the statement meets first.
        bool metItsRows = expected.Answers.Any(answer => IsUnordered(answer) && answer.Step.Session != expected.Step.Session)
            && expected.Step.Kind is StepKind.Ordered or StepKind.Unordered or StepKind.End
            && differing.Exists(pair => pair.Expected.Step.Session == expected.Step.Session);
        bool waitedBesideAnother = sofar.SkipLast(1).Select(static round => round.Answers.Where(static answer => answer.IsWaiting).ToList())
            .Any(static waiters => waiters.Count > 1 && waiters.Exists(IsUnordered));
        bool metAnotherObstacle =
            differing.Exists(static pair => IsUnordered(pair.Expected) && !pair.Expected.IsSuccess && !pair.Actual.IsSuccess);
        return metItsRows || waitedBesideAnother || metAnotherObstacle ? Verdict.RowOrder : Verdict.Different;
    }
}
