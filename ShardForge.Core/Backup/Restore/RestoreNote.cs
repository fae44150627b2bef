using System.IO.Hashing;
using System.Text;
using System.Text.Json.Serialization;

namespace ShardForge.Backup.Restore;

/// <summary>The progress of a restore, stored in the cluster so that a repeated call can resume.</summary>
/// <param name="Chain">The backup chain.</param>
/// <param name="Backup">The last backup of the plan.</param>
/// <param name="Target">The timestamp being restored.</param>
/// <param name="Moves">The new key prefixes of the SQL tables.</param>
internal sealed record RestoreNote(string Chain, string Backup, ulong Target, IReadOnlyList<PrefixMove> Moves)
{
    /// <summary>A version that changes with every write of the note.</summary>
    public ulong Revision { get; init; }

    /// <summary>The number of the plan's SSTables that have been applied.</summary>
    public int Tables { get; init; }

    /// <summary>A hash that identifies the applied SSTables. See <see cref="HashOf"/>.</summary>
    public string? Applied { get; init; }

    /// <summary>Whether the applied SSTables contained any user keys.</summary>
    public bool HasUserKeys { get; init; }

    /// <summary>Whether the restore is complete. The data may then be in use, so nothing may be written again.</summary>
    public bool IsEnded { get; init; }

    public RestoreNote After(IReadOnlyList<PlanTable> applied) => this with { Tables = applied.Count, Applied = HashOf(applied) };

    /// <summary>Returns the number of leading SSTables of a plan that can be skipped.</summary>
    /// <remarks>
    /// The result is 0 if the plan now starts with other SSTables, for example because the archive got an overlapping segment. Applying all
    /// of them again is correct, since together they contain every change up to the target.
    /// </remarks>
    public int DoneOf(IReadOnlyList<PlanTable> tables) =>
        Tables <= tables.Count && HashOf(tables.Take(Tables)) == Applied ? Tables : 0;

    /// <summary>Hashes the names of SSTables in order.</summary>
    private static string HashOf(IEnumerable<PlanTable> tables)
    {
        XxHash128 hash = new();
        foreach (PlanTable table in tables)
            hash.Append(Encoding.UTF8.GetBytes($"{table.Folder}/{table.Object.Name}\n"));
        return Convert.ToHexStringLower(hash.GetCurrentHash());
    }
}

[JsonSerializable(typeof(RestoreNote))]
internal sealed partial class RestoreJson : JsonSerializerContext;
