using ShardForge.Common;

namespace ShardForge.Tests.Simulation;

/// <summary>Nodes that have room for hardly any request, so that the few clients of a workload queue, give up and are refused.</summary>
/// <remarks>The workloads then show that the gate causes no deadlock, and that a refused request has written nothing.</remarks>
internal static class Overload
{
    private static readonly List<(int Places, TimeSpan? WaitMax)> s_inForce = [];

    public static void Reset() => s_inForce.Clear();

    public static async Task StrikeAsync(Nemesis nemesis)
    {
        Dice dice = Scheduler.Randomness;
        (int Places, TimeSpan? WaitMax) load =
            (dice.Pick(1, 2, 2 * AdmissionPolicy.StatementWeight), dice.OneIn(3) ? null : dice.AnyScale(1, 300));
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"All nodes are overloaded, and have {load.Places} free places");
        s_inForce.Add(load);
        await nemesis.BrieflyAsync();
        s_inForce.Remove(load);
    }

    [Hook(typeof(AdmissionPolicy), "get_" + nameof(AdmissionPolicy.Limit), Kind = HookKind.Wraps)]
    public static int Limit(AdmissionPolicy policy) => s_inForce is [var load, ..] ? load.Places : HookAttribute.Original(policy).Limit;

    [Hook(typeof(AdmissionPolicy), nameof(AdmissionPolicy.WaitMax), Kind = HookKind.Wraps)]
    public static TimeSpan WaitMax(AdmissionPolicy policy, TimeSpan now) =>
        s_inForce is [{ WaitMax: { } wait }, ..] ? wait : HookAttribute.Original(policy).WaitMax(now);

    // One client stands for a crowd, so that the node begins to shed.
    [Hook(typeof(AdmissionPolicy), nameof(AdmissionPolicy.NoteGiveUp), Kind = HookKind.Wraps)]
    public static void NoteGiveUp(AdmissionPolicy policy, TimeSpan now, TimeSpan after)
    {
        for (int i = 0; i < (s_inForce.Count > 0 ? AdmissionPolicy.GiveUpsMin : 1); i++)
            HookAttribute.Original(policy).NoteGiveUp(now, after);
    }
}
