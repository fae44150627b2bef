using System.IO.Hashing;
using System.Text;
using System.Text.Json.Serialization;

namespace ShardForge.Backup.Restore;

/// <summary>What the cluster notes while it is restored, so that a call that is repeated goes on.</summary>
/// <param name="Chain">From where.</param>
/// <param name="Backup">The last backup of the plan.</param>
/// <param name="Target">The moment.</param>
/// <param name="Moves">Where the rows of SQL tables go.</param>
internal sealed record RestoreNote(string Chain, string Backup, ulong Target, IReadOnlyList<PrefixMove> Moves)
{
    /// <summary>Another one with each change of the note.</summary>
    public ulong Revision { get; init; }

    /// <summary>So many tables of the plan are applied.</summary>
    public int Tables { get; init; }

    /// <summary>Which ones: see <see cref="HashOf"/>.</summary>
    public string? Applied { get; init; }

    /// <summary>They had some of the user's keys.</summary>
    public bool HasUserKeys { get; init; }

    /// <summary>Everything is restored and may be in use: nothing is written again.</summary>
    public bool IsEnded { get; init; }

    public RestoreNote After(IReadOnlyList<PlanTable> applied) => this with { Tables = applied.Count, Applied = HashOf(applied) };

    /// <summary>How many tables of a plan do not have to be applied again.</summary>
    /// <remarks>None, where the plan begins with others by now: an archive may have got a second segment of the same moments. To apply all
    /// of them again is right, since each change from the backup up to the moment is in one of them.</remarks>
    public int DoneOf(IReadOnlyList<PlanTable> tables) =>
        Tables <= tables.Count && HashOf(tables.Take(Tables)) == Applied ? Tables : 0;

    /// <summary>A hash over the names of tables, in their order.</summary>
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
