using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Settings;

/// <summary>
/// The cluster settings that were changed after formation, with a history of recent changes. This is an immutable part of
/// <see cref="ClusterState"/>.
/// </summary>
/// <remarks><code>
/// table    | revision | value count | value | ... | change count | change | ... |
/// value    | name string | optional value | revision of its last change |
/// change   | revision | name string | at timestamp | by string | optional old value | optional new value |
/// optional | flag | string if flag |                                   absent: the default applies
/// </code>
/// A field without a size is a varint, and <see cref="MetadataWriter"/> defines the field types. Names and values are text, so a build
/// preserves settings that it does not know. Values are in the order of their first change, and changes are oldest first.
/// </remarks>
internal sealed record SettingTable(ulong Revision, IReadOnlyList<StoredSetting> Values, IReadOnlyList<StoredChange> Changes)
{
    /// <summary>The number of changes kept in the history.</summary>
    public const int ChangesMax = 1_000;

    /// <summary>The name under which the cluster's latest purge is stored. It is no setting of the user's.</summary>
    public const string PurgeName = "purge";

    public static SettingTable Empty { get; } = new(0, [], []);

    /// <summary>Returns a setting's entry, or null if it was never changed. After a reset, the entry's value is null.</summary>
    public StoredSetting? Find(string name)
    {
        foreach (StoredSetting stored in Values)
        {
            if (stored.Name == name)
                return stored;
        }

        return null;
    }

    /// <summary>Returns a setting's changed value, or <paramref name="otherwise"/> if it has none.</summary>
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
            // A newer build that allows more values set this one, so use the fallback.
            return otherwise;
        }
    }

    /// <summary>Returns the table after a change, or null if nothing changes.</summary>
    public SettingTable? With(SetSettingCommand command, out MetadataOutcome outcome)
    {
        StoredSetting? known = Find(command.Name);
        outcome = MetadataOutcome.Ok;

        // Ignore a retry of an applied command, because others may have changed the setting since. Each command has a unique timestamp.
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

    /// <summary>Whether the command was applied, or the setting already has its value.</summary>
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

/// <summary>The current value of a changed setting.</summary>
/// <param name="Name">The setting's name.</param>
/// <param name="Value">The value, or null if it was reset to the default.</param>
/// <param name="Revision">The revision of the setting's last change.</param>
internal sealed record StoredSetting(string Name, string? Value, ulong Revision);

/// <summary>An entry in the history of setting changes.</summary>
internal sealed record StoredChange(ulong Revision, string Name, Timestamp At, string By, string? Old, string? New);
