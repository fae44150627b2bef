using ShardForge.Transactions.Commits;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests which outcome a cross-shard commit may report to its caller after each sequence of request results.</summary>
public sealed class CommitMachineTests
{
    /// <summary>
    /// Each row is a phase, with or without a request in doubt, and each column is an event. A "-" marks an invalid transition, which is
    /// rejected.
    /// </summary>
    private const string Table = """
                              locked      failed      told committed  told aborted  no answer
        Prewriting            Committed   Aborted     -               -             -
        Prewriting, doubt     Committed   Undecided   -               -             -
        Undecided             -           Aborted     Committed       Aborted       Unknown
        Undecided, doubt      -           Undecided   Committed       Aborted       Unknown
        Committed             -           -           Committed       -             -
        Committed, doubt      -           -           Committed       -             -
        Aborted               -           -           -               Aborted       -
        Aborted, doubt        -           -           -               Aborted       -
        Unknown               -           -           Committed       Aborted       -
        Unknown, doubt        -           -           Committed       Aborted       -
        """;

    private static readonly Action<CommitMachine>[] s_events =
    [
        static machine => machine.OnLocked(),
        static machine => machine.OnFailed(),
        static machine => machine.OnDecided(isCommitted: true),
        static machine => machine.OnDecided(isCommitted: false),
        static machine => machine.OnUnanswered(),
    ];

    private static IEnumerable<TestCaseData> Cells()
    {
        string[] lines = Table.Split('\n', StringSplitOptions.TrimEntries);
        string[] events = Columns(lines[0]);
        foreach (string line in lines.Skip(1))
        {
            string[] cells = Columns(line);
            for (int i = 0; i < events.Length; i++)
                yield return new TestCaseData(cells[0], i, cells[i + 1]).SetName($"{cells[0]}: {events[i]} → {cells[i + 1]}");
        }
    }

    [TestCaseSource(nameof(Cells))]
    public void Phase_transitions_follow_the_table(string from, int happening, string expected)
    {
        CommitMachine machine = Reach(from);
        string phase = "-";
        try
        {
            s_events[happening](machine);
            phase = machine.Phase.ToString();
        }
        catch (InvariantViolatedException)
        {
            Assert.That(machine.Phase.ToString(), Is.EqualTo(from.Split(',')[0]), "what is refused changes nothing");
        }

        Assert.That(phase, Is.EqualTo(expected));
    }

    [Test]
    public void A_transaction_with_reads_is_not_committed_by_its_locks()
    {
        CommitMachine machine = new(hasReads: true, isInDoubt: false);
        Assert.That(machine.OnLocked(), Is.EqualTo(CommitPhase.Undecided));
    }

    [Test]
    public void An_earlier_attempt_in_doubt_leaves_the_outcome_to_the_primary_key()
    {
        CommitMachine machine = new(hasReads: false, isInDoubt: true);
        Assert.That(machine.OnFailed(), Is.EqualTo(CommitPhase.Undecided));
    }

    private static CommitMachine Reach(string row)
    {
        string phase = row.Split(',')[0];
        CommitMachine machine = new(hasReads: phase is "Undecided" or "Unknown", isInDoubt: false);
        if (phase is "Undecided" or "Unknown" or "Committed")
            machine.OnLocked();
        if (phase == "Unknown")
            machine.OnUnanswered();
        if (phase == "Aborted")
            machine.OnFailed();
        if (row.EndsWith("doubt", StringComparison.Ordinal))
            machine.OnDoubt();
        Assert.That(machine.Phase.ToString(), Is.EqualTo(phase));
        return machine;
    }

    private static string[] Columns(string line) =>
        line.Split("  ", StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);
}
