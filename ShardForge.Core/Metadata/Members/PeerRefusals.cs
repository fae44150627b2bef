using System.Diagnostics;

namespace ShardForge.Metadata.Members;

/// <summary>Tracks how long each peer has continuously refused this node's links, to tell transient refusals from permanent ones.</summary>
/// <remarks>
/// A peer that has just started may refuse a handshake that is older than what it has since learned about this node, and accept the next.
/// Such isolated refusals say nothing about the node's directory, however often they occur. The caller serializes the calls.
/// </remarks>
internal sealed class PeerRefusals
{
    /// <summary>
    /// How long refusals must last. A refused link is retried within half a second
    /// (<see cref="Network.PeerNetworkOptions.ReconnectDelayMax"/>).
    /// </summary>
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(3);

    private readonly Dictionary<string, (long Since, long Last)> _byPeer = new(StringComparer.Ordinal);

    /// <summary>Records that a peer refused this node.</summary>
    /// <param name="peer">The peer's id, if it is known.</param>
    /// <param name="now">The current stopwatch timestamp.</param>
    /// <param name="otherCount">The number of other nodes.</param>
    /// <returns>Whether at least half of them have been refusing for too long to be merely out of date.</returns>
    public bool Add(string peer, long now, int otherCount)
    {
        bool goesOn = _byPeer.TryGetValue(peer, out (long Since, long Last) known)
            && Stopwatch.GetElapsedTime(known.Last, now) <= s_patience;
        _byPeer[peer] = (goesOn ? known.Since : now, now);
        int lastingCount = 0;
        foreach ((long since, long last) in _byPeer.Values)
            lastingCount += Stopwatch.GetElapsedTime(since, now) > s_patience && Stopwatch.GetElapsedTime(last, now) <= s_patience ? 1 : 0;
        return lastingCount * 2 >= otherCount;
    }

    /// <summary>Forgets the refusals of a peer that has accepted this node.</summary>
    public void Remove(string peer) => _byPeer.Remove(peer);
}
