using System.Text.Json;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// The expected content of a data directory that version 0.1.0 wrote, from the JSON file beside it.
/// </summary>
/// <remarks>
/// Keys and values are Latin-1 strings with one character for each byte. Long values are abbreviated as <see cref="SampleValue"/>
/// describes.
/// </remarks>
internal sealed record DirectoryManifest
{
    /// <summary>The wall clock time at which writing finished.</summary>
    public required DateTimeOffset Written { get; init; }

    /// <summary>The storage engine to open the directory with, as a name from <see cref="SampleEngine"/>.</summary>
    public required string Engine { get; init; }

    /// <summary>The address of each node by its id. Empty for a single node and for a standalone engine.</summary>
    public SortedDictionary<string, string> Members { get; init; } = [];

    /// <summary>The complete expected keys and values.</summary>
    public required SortedDictionary<string, string> Content { get; init; }

    /// <summary>The expected results of historical reads, oldest first.</summary>
    public List<EarlierContent> Earlier { get; init; } = [];

    /// <summary>
    /// The transactions that had no result when the process was killed. Each must be present completely or not at all. Their keys appear
    /// nowhere else in the manifest.
    /// </summary>
    public List<SortedDictionary<string, string>> Undecided { get; init; } = [];

    public static DirectoryManifest Read(string path) =>
        JsonSerializer.Deserialize<DirectoryManifest>(File.ReadAllText(path)) ?? throw new InvalidDataException(
            $"{path} holds nothing.");
}

/// <summary>The complete content at a change feed position, which is given in hexadecimal.</summary>
internal sealed record EarlierContent(string Position, SortedDictionary<string, string> Content);
