using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>The running nodes whose versions are too old to share a cluster with this build, as their handshakes show (R195).</summary>
/// <remarks>The class is thread-safe.</remarks>
internal sealed class UnsupportedNodes
{
    /// <summary>The steps that an operator can take.</summary>
    public const string Remedy = "Either stop all nodes and then start them with this version, or put this node back to its earlier "
        + "version and upgrade all nodes to 0.7 first, one release at a time.";

    // A node counts as running for this long after a handshake. That is longer than a survey may wait for a dead node.
    private static readonly TimeSpan s_life = TimeSpan.FromSeconds(5);

    private readonly ConcurrentDictionary<string, Sighting> _seen = new(StringComparer.Ordinal);

    /// <summary>Whether such a node has been running for too long to be one that is just stopping.</summary>
    public bool IsAnyStaying => _seen.Values.Any(static seen => seen.IsRecent && Stopwatch.GetElapsedTime(seen.First, seen.Last) > s_life);

    /// <summary>Whether a handshake comes from such a node. An administrator's has no level.</summary>
    public static bool IsUnsupported(HandshakeHello remote) => remote.FeatureLevel is > 0 and < FeatureLevels.MinSupported;

    public void Note(HandshakeHello remote)
    {
        long now = Stopwatch.GetTimestamp();
        long first = _seen.GetValueOrDefault(remote.NodeId) is { IsRecent: true } earlier ? earlier.First : now;
        _seen[remote.NodeId] = new Sighting((int)remote.FeatureLevel, first, now);
    }

    /// <summary>Returns a sentence that names the nodes, or null if none is running.</summary>
    public string? Describe(string ownId)
    {
        string[] running = [.. _seen.Where(static each => each.Value.IsRecent).OrderBy(static each => each.Key, StringComparer.Ordinal)
            .Select(static each => $"{each.Key} runs {FeatureLevels.VersionOf(reported: null, each.Value.Level)}")];
        return running.Length == 0 ? null : $"Node {ownId} does not serve while {string.Join(" and ", running)}, because this version "
            + "takes a rolling upgrade only from 0.7. It has changed no data.";
    }

    private sealed record Sighting(int Level, long First, long Last)
    {
        public bool IsRecent => Stopwatch.GetElapsedTime(Last) < s_life;
    }
}
