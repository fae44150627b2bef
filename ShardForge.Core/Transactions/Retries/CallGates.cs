using ShardForge.Common;

namespace ShardForge.Transactions.Retries;

/// <summary>
/// Admission control for a node's concurrent calls. Small calls have their own queue, so that they do not wait for large ones.
/// </summary>
internal sealed class CallGates : IDisposable
{
    private const int SmallCallBytes = 4 * 1024;

    private readonly AdmissionGate _small = new(), _large = new();

    /// <summary>
    /// Returns the admission gate for a call. A transaction that holds locks must bypass the gate, because the calls that wait for its
    /// locks could fill it.
    /// </summary>
    /// <param name="bytes">The size of the keys and values that the call carries.</param>
    public AdmissionGate Of(long bytes) => bytes <= SmallCallBytes ? _small : _large;

    public void Dispose()
    {
        _small.Dispose();
        _large.Dispose();
    }
}
