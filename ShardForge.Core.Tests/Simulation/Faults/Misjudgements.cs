using ShardForge.Common;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Tests.Simulation;

/// <summary>Makes live nodes seem silent. In a real silence that is long enough, little is left that could race.</summary>
internal static class Misjudgements
{
    /// <summary>Lets whoever meets a prewrite lock recover its transaction while the owner is still committing (R17).</summary>
    public static async Task SuspectOwnersAsync(Nemesis nemesis)
    {
        using IDisposable fault = nemesis.Begin(Effects.Outage, "Leaders take the owners of all prewrite locks for dead");
        Knobs.Suspicions++;
        await nemesis.BrieflyAsync();
        Knobs.Suspicions--;
    }

    /// <summary>Makes senders repeat writes, as they do when an answer is lost (R21, R22).</summary>
    public static async Task LoseAnswersAsync(Nemesis nemesis)
    {
        // A caller that gets no answer to any attempt gives up, and its node settles the outcome later (R104).
        Dice dice = nemesis.Dice.Split();
        bool isLasting = dice.OneIn(2);
        Dictionary<OperationId, bool> fates = [];
        Func<OperationId, bool> isLost = id => isLasting ? fates[id] = fates.GetValueOrDefault(id, dice.OneIn(3)) : dice.OneIn(3);
        using IDisposable fault = nemesis.Begin(
            Effects.Outage, $"Leaders answer {(isLasting ? "all attempts of some writes" : "every third write")} with an unknown outcome");
        Knobs.Doubts.Add(isLost);
        Knobs.EarlyTimeouts += isLasting ? 1 : 0;
        await nemesis.BrieflyAsync();
        await (isLasting ? nemesis.LastAsync() : Task.CompletedTask);
        Knobs.EarlyTimeouts -= isLasting ? 1 : 0;
        Knobs.Doubts.Remove(isLost);
    }

    /// <summary>Makes leaders refuse some writes and go on leading, as under overload or in a leadership transfer that fails.</summary>
    public static async Task RefuseEntriesAsync(Nemesis nemesis)
    {
        using IDisposable fault = nemesis.Begin(Effects.Outage, "Leaders refuse some writes");
        Knobs.Refusals++;
        await nemesis.BrieflyAsync();
        Knobs.Refusals--;
    }

    /// <summary>Raises the history limit past the open snapshots and requests, as if their nodes were gone (R28).</summary>
    public static async Task ForgetHistoryAsync(Nemesis nemesis)
    {
        Machine machine = await nemesis.AimAsync();
        ErrorJudge.Begin(Effects.LostHistory);
        using IDisposable period = ErrorJudge.Begin(Effects.Outage);
        await Administrator.CommandAsync(nemesis, machine, "gives up all history", static async (db, dice) =>
        {
            TransactionContext context = db.Node.Transactions;
            using Deadline deadline = context.StartBackground();
            Timestamp now = await context.Timestamps.NextAsync(deadline.Token);
            await HistoryLimits.RaiseAsync(context, now, now, deadline);
            if (dice.OneIn(2))
                await db.Admin.CompactAsync();
        });
    }
}
