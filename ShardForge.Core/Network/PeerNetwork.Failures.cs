using System.Collections.Concurrent;
using System.Net;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary><content>Records and reports connection failures and refusals, for diagnostics.</content></summary>
internal sealed partial class PeerNetwork
{
    private const int RefusedPeersMax = 256;
    private static readonly TimeSpan s_refusalRepeat = TimeSpan.FromMinutes(1);

    private readonly ConcurrentDictionary<EndPoint, Exception> _failures = new();
    private readonly ConcurrentDictionary<(string Peer, RefusalCode Code), long> _refusalsLogged = new();

    /// <summary>Returns the error of the latest attempt to reach an address, or null if it succeeded or there was none.</summary>
    public Exception? FailureAt(EndPoint endPoint) => _failures.GetValueOrDefault(endPoint);

    internal void KeepFailure(EndPoint endPoint, Exception error) => _failures[endPoint] = error;

    /// <summary>Forgets the failure of an address that was reached or is no longer used.</summary>
    internal void ForgetFailure(EndPoint endPoint) => _failures.TryRemove(endPoint, out _);

    internal void ReportRefusal(PeerRefusal refusal)
    {
        if (refusal.Error.Code != RefusalCode.Closing)
            LogRefusal(refusal);
        try
        {
            PeerRefused?.Invoke(refusal);
        }
        catch (Exception failure)
        {
            // A failing event handler must not break the link.
            NetworkLog.EventFailed(Options.Logger, NodeId, failure);
        }
    }

    /// <summary>
    /// Logs a refusal at most once a minute for each peer and code, because a refused node retries several times a second.
    /// </summary>
    private void LogRefusal(PeerRefusal refusal)
    {
        PeerRefusedException error = refusal.Error;
        string peer = refusal.NodeId ?? "unknown", address = refusal.Remote?.ToString() ?? "address unknown";
        // An unidentified client uses a new port each time, so identify it by its IP address only.
        (string, RefusalCode) key = (refusal.NodeId ?? (refusal.Remote as IPEndPoint)?.Address.ToString() ?? address, error.Code);
        long now = Options.TimeProvider.GetTimestamp();
        if (_refusalsLogged.TryGetValue(key, out long before) && Options.TimeProvider.GetElapsedTime(before, now) < s_refusalRepeat)
            return;
        if (_refusalsLogged.Count >= RefusedPeersMax)
            _refusalsLogged.Clear();
        _refusalsLogged[key] = now;
        NetworkLog.Refused(Options.Logger, NodeId, LogText.Escape(peer), address, error.Code, error.RefusedBy, LogText.Escape(error.Text));
    }
}
