using System.Globalization;

namespace ShardForge.Node.Monitoring;

/// <summary>Builds the phrases that several health problems share.</summary>
internal static class ProblemText
{
    private const int NamedMax = 5;

    /// <summary>Names shards, as in "shard 3", "shards 1, 2 and 3" or "shards 1, 2, 3, 4, 5 and 995 more".</summary>
    public static string Shards(IReadOnlyList<int> shards)
    {
        if (shards is [var only])
            return only == ShardId.Metadata.Value ? "the metadata group" : $"shard {only}";
        string last = shards.Count > NamedMax ? $"{shards.Count - NamedMax:N0} more" : $"{shards.Max()}";
        return $"shards {string.Join(", ", shards.Order().Take(Math.Min(NamedMax, shards.Count - 1)))} and {last}";
    }

    /// <summary>Starts a sentence about shards, with the verb in the right number: "Shard 3 has", "Shards 1 and 2 have".</summary>
    public static string Subject(IReadOnlyList<int> shards, string singular, string plural)
    {
        string named = Shards(shards);
        return $"{char.ToUpperInvariant(named[0])}{named[1..]} {(shards.Count == 1 ? singular : plural)}";
    }

    /// <summary>Starts a sentence about the replicas on one node: "The replica of shard 3 on node n1 has".</summary>
    public static string Replicas(IReadOnlyList<int> shards, string nodeId, string singular, string plural) => shards.Count == 1
        ? $"The replica of {Shards(shards)} on node {nodeId} {singular}"
        : $"The replicas of {Shards(shards)} on node {nodeId} {plural}";

    public static string Size(long bytes) => bytes >= 1L << 30
        ? string.Create(CultureInfo.InvariantCulture, $"{bytes / (double)(1L << 30):0.#} GiB")
        : string.Create(CultureInfo.InvariantCulture, $"{bytes / (double)(1L << 20):0.#} MiB");

    /// <summary>Ends an error's message with a full stop, so that another sentence can follow it.</summary>
    public static string Sentence(string? message) => message is null || message.EndsWith('.') ? message ?? "" : $"{message}.";
}
