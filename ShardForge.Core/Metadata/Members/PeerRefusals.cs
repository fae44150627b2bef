using System.Diagnostics;

namespace ShardForge.Metadata.Members;

/// <summary>Remembers which peers refuse this node's links and for how long without a break, to tell a refusal that passes from one that
/// stays.</summary>
/// <remarks>A peer that was just started may judge by a hello that is older than what it has since learned of this node: it refuses that
/// one, and takes the next. However often that happens over the life of a node, it says nothing about its directory. Threads: one at a
/// time, which the caller sees to.</remarks>
internal sealed class PeerRefusals
{
    /// <summary>A link that is refused is tried again after half a second at most
    /// (<see cref="Network.PeerNetworkOptions.ReconnectDelayMax"/>).</summary>
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(3);

    private readonly Dictionary<string, (long Since, long Last)> _byPeer = new(StringComparer.Ordinal);

    /// <summary>A peer has refused this node.</summary>
    /// <param name="peer">Its id, as far as it is known.</param>
    /// <param name="now">On the stopwatch.</param>
    /// <param name="otherCount">How many other nodes there are.</param>
    /// <returns>Whether so many of them refuse it, and have for so long, that they are not just behind.</returns>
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

    /// <summary>A peer has let this node in.</summary>
    public void Remove(string peer) => _byPeer.Remove(peer);
}
