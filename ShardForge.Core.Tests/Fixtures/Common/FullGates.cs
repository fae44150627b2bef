using ShardForge.Common;

namespace ShardForge.Tests.Common;

internal static class FullGates
{
    /// <summary>Stops the gate's clock, and takes all its places until the result is disposed.</summary>
    public static AdmissionTicket Fill(this AdmissionGate gate)
    {
        gate.Freeze();
        AdmissionTicket all = new(gate, int.MaxValue);
        gate.Enter(all, AdmissionKind.HoldsLocks, CancellationToken.None);
        return all;
    }
}
