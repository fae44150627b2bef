using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Settings;

/// <summary>The settings that were changed since the cluster was formed, and the last changes. Immutable; a part of
/// <see cref="ClusterState"/>.</summary>
/// <remarks><code>
/// table   | revision | value count | value | ... | change count | change | ... |
/// value   | name string | optional value | revision of its last change |
/// change  | revision | name string | at timestamp | by string | optional old value | optional new value |
/// optional | flag | string if flag |                                   none: the default counts
/// </code>
/// What has no size is a varint; pieces as in <see cref="MetadataWriter"/>. Names and values are text: a build keeps those that it does not
/// know. Values are in the order of their first change, changes oldest first.</remarks>
internal sealed record SettingTable(ulong Revision, IReadOnlyList<StoredSetting> Values, IReadOnlyList<StoredChange> Changes)
{
    /// <summary>Older changes are forgotten.</summary>
    public const int ChangesMax = 1_000;

    public static SettingTable Empty { get; } = new(0, [], []);

    /// <summary>What was set; null: it never was, or has its default again.</summary>
    public StoredSetting? Find(string name)
    {
        foreach (StoredSetting stored in Values)
        {
            if (stored.Name == name)
                return stored;
        }

        return null;
    }

    /// <summary>The value that was set, else the other one.</summary>
    public T Get<T>(ClusterSetting<T> setting, T otherwise)
    {
        if (Find(setting.Name)?.Value is not { } text)
            return otherwise;
        try
        {
            return setting.Parse(text);
        }
        catch (ConfigurationException)
        {
            // Of a newer build, which allows more: the node goes on with what it understands.
            return otherwise;
        }
    }

    /// <summary>The table after a change; null: it stays as it is.</summary>
    public SettingTable? With(SetSettingCommand command, out MetadataOutcome outcome)
    {
        StoredSetting? known = Find(command.Name);
        outcome = MetadataOutcome.Ok;

        // Proposed again after an unknown outcome: others may have changed it since. No two commands have one timestamp.
        if (Changes.Any(change => change.At == command.At))
            return null;
        if (command.IfRevision is { } expected && expected != (known?.Revision ?? 0))
        {
            outcome = MetadataOutcome.Outdated;
            return null;
        }

        if (known?.Value == command.Value)
            return null;
        ulong revision = Revision + 1;
        StoredSetting changed = new(command.Name, command.Value, revision);
        StoredChange change = new(revision, command.Name, command.At, command.By, known?.Value, command.Value);
        return new(revision,
            known is null ? [.. Values, changed] : [.. Values.Select(value => ReferenceEquals(value, known) ? changed : value)],
            [.. Changes.Skip(Changes.Count - ChangesMax + 1), change]);
    }

    /// <summary>Whether a change is in it, or what it asked for.</summary>
    public bool Has(SetSettingCommand command) =>
        Find(command.Name)?.Value == command.Value || Changes.Any(change => change.At == command.At);

    public void Write(MetadataWriter writer)
    {
        writer.Number(Revision).Number(Values.Count);
        foreach (StoredSetting stored in Values)
            writer.Text(stored.Name).OptionalText(stored.Value).Number(stored.Revision);
        writer.Number(Changes.Count);
        foreach (StoredChange change in Changes)
        {
            writer.Number(change.Revision).Text(change.Name).Number(change.At.Value).Text(change.By).OptionalText(change.Old)
                .OptionalText(change.New);
        }
    }

    public static SettingTable Read(ref MetadataReader reader)
    {
        ulong revision = reader.Number();
        StoredSetting[] values = new StoredSetting[reader.Count()];
        for (int i = 0; i < values.Length; i++)
            values[i] = new(reader.Text(), reader.OptionalText(), reader.Number());
        StoredChange[] changes = new StoredChange[reader.Count()];
        for (int i = 0; i < changes.Length; i++)
        {
            changes[i] = new(reader.Number(), reader.Text(), new Timestamp(reader.Number()), reader.Text(), reader.OptionalText(),
                reader.OptionalText());
        }

        return new(revision, values, changes);
    }
}

/// <param name="Name">Of the setting.</param>
/// <param name="Value">Null: it has its default again.</param>
/// <param name="Revision">Of its last change.</param>
internal sealed record StoredSetting(string Name, string? Value, ulong Revision);

/// <summary>Who changed what, and when.</summary>
internal sealed record StoredChange(ulong Revision, string Name, Timestamp At, string By, string? Old, string? New);
