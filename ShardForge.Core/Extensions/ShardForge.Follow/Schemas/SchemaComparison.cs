namespace ShardForge.Follow.Schemas;

/// <summary>An object's definitions on both sides when they last agreed. The target may have lacked it.</summary>
internal readonly record struct AgreedObject(string Source, string? Target);

/// <summary>Decides whether the target's schema can take the source's rows, and whether it has followed the source's DDL.</summary>
internal static class SchemaComparison
{
    /// <summary>Lists the tables and columns that the target lacks or has in another way.</summary>
    public static IEnumerable<string> FindMisfits(DatabaseSchema source, DatabaseSchema target)
    {
        foreach (Relation table in source.WithRows)
        {
            if (target.Find(table) is not { } twin)
            {
                yield return Lacks($"table {table.Name}");
                continue;
            }

            foreach (Column column in table.Columns)
            {
                string name = $"column {table.Name}.{column.Name}";
                if (twin.Find(column.Name) is not { } other)
                    yield return Lacks(name);
                else if (other.Type != "text" && Unquote(other.Type) != Unquote(column.Type))
                    yield return $"The {name} is {column.Type} at the source, but {other.Type} at the target.";
                else if ((column.Generated is null) != (other.Generated is null))
                    yield return $"The {name} is generated on only one side.";
            }
        }
    }

    /// <summary>Lists the tables whose updates and deletes PostgreSQL refuses once they are published.</summary>
    public static IEnumerable<string> FindUnpublishable(DatabaseSchema source)
    {
        foreach (Relation table in source.Tables)
        {
            if (table.ReplicaIdentity == 'f' && table.Columns.Exists(static column => column.Generated == "v"))
            {
                yield return $"Updates and deletes of {table.Name} would fail at the source, because its replica identity includes a "
                    + "virtual generated column. Give it a primary key and the default identity.";
            }
            else if (table.ReplicaIdentity == 'n' || (table.ReplicaIdentity != 'f' && table.Key.Length == 0))
            {
                yield return $"Updates and deletes of {table.Name} would fail at the source, because it has no usable replica identity. "
                    + $"Add a primary key, or run there: alter table {table.Sql} replica identity full";
            }
        }
    }

    /// <summary>Lists what the source has created, changed or dropped since both sides agreed, and the target has not.</summary>
    public static IEnumerable<string> FindUnmatchedDdl(
        DatabaseSchema source, DatabaseSchema target, Dictionary<string, AgreedObject> agreed, bool ignoresPrivileges)
    {
        foreach (string name in source.Objects.Keys.Union(agreed.Keys))
        {
            string? ours = source.Objects.GetValueOrDefault(name), theirs = target.Objects.GetValueOrDefault(name);
            AgreedObject? before = agreed.TryGetValue(name, out AgreedObject found) ? found : null;
            if (ours == before?.Source || ours == theirs || (ignoresPrivileges && name.StartsWith("privilege ", StringComparison.Ordinal)))
                continue;
            if (ours is null)
            {
                yield return $"The source no longer has the {name}, but the target does.";
            }
            else if (theirs is null)
            {
                if (before is not { Target: null } && !IsOfMissingRelation(name))
                    yield return Lacks(name);
            }
            else if (FindUnmatched(ours, theirs, before, IsOnBothSides).Where(each => !ignoresPrivileges || !IsPrivilege(each)).ToList()
                is [_, ..] properties)
            {
                string list = properties.Contains(Definitions.Printed) ? "" : $" ({string.Join(", ", properties)})";
                yield return before is null ? $"The {name} is not the same at the source and at the target{list}."
                    : $"The {name} was changed at the source, but not at the target{list}.";
            }
        }

        bool IsOnBothSides(string property) => source.Objects.Properties.Contains(property) && target.Objects.Properties.Contains(property);

        bool IsOfMissingRelation(string name) => name.StartsWith("column ", StringComparison.Ordinal)
            && !((string[])["table", "view", "type", "foreign table"]).Any(
                kind => target.Objects.ContainsKey($"{kind} {name[7..name.LastIndexOf('.')]}"));
    }

    /// <summary>Notes what agrees now. What only the target has changed keeps its old form, since the source may follow.</summary>
    public static Dictionary<string, AgreedObject> Agree(
        DatabaseSchema source, DatabaseSchema target, Dictionary<string, AgreedObject> agreed) =>
        source.Objects.Select(entry => KeyValuePair.Create(entry.Key,
                agreed.TryGetValue(entry.Key, out AgreedObject before) && before.Source == entry.Value ? before
                : new AgreedObject(entry.Value, target.Objects.GetValueOrDefault(entry.Key))))
            .Concat(agreed.Where(static entry => Remarks.IsRemark(entry.Key))).ToDictionary();

    /// <summary>Whether the rows that were carried for an earlier shape of a table are still the source's.</summary>
    /// <remarks>
    /// DDL changes rows without sending them, as <c>add column created timestamptz default now()</c> does. So the only change that
    /// needs no new copy is a new column that begins as null.
    /// </remarks>
    public static bool KeepsRows(Relation table, string shape, TableFile file) => table.Shape == shape
        ? !table.File.MayBeConvertedSince(file)
        : table.File.Number == file.Number && table.Shape.StartsWith(shape, StringComparison.Ordinal)
            && table.Columns.Skip(shape.AsSpan().Count('\n') - 1).All(static column => column.BeginsAsNull);

    public static string Lacks(string name) => $"The target lacks the {name}.";

    // Ids and printed texts differ between servers, so each side is compared with its own past: a property that has changed at the source
    // must have changed at the target too. Flags and options mean the same everywhere, and must be equal.
    private static IEnumerable<string> FindUnmatched(string source, string target, AgreedObject? before, Func<string, bool> isOnBothSides)
    {
        Dictionary<string, string> ours = Definitions.Parse(source), theirs = Definitions.Parse(target);
        Dictionary<string, string> oursBefore = Definitions.Parse(before?.Source ?? "");
        Dictionary<string, string> theirsBefore = Definitions.Parse(before?.Target ?? "");
        foreach (string property in ours.Keys.Union(theirs.Keys).Union(oursBefore.Keys))
        {
            string our = ours.GetValueOrDefault(property, ""), their = theirs.GetValueOrDefault(property, "");
            bool hasPast = before is { Target: not null } known && (property is Definitions.Printed || Definitions.IsWhole(known.Source));
            if (our == their || (hasPast && our == oursBefore.GetValueOrDefault(property, "")))
                continue;
            bool isPortable = property.EndsWith("options", StringComparison.Ordinal) || (IsFlag(our) && IsFlag(their))
                || (property.EndsWith("acl", StringComparison.Ordinal) && their.Length == 0);
            if ((hasPast && their == theirsBefore.GetValueOrDefault(property, "")) || (isPortable && isOnBothSides(property)))
                yield return property;
        }

        static bool IsFlag(string value) => value.Length == 0 || (value.Length == 1 && char.IsAsciiLetter(value[0]));
    }

    private static bool IsPrivilege(string property) =>
        property.EndsWith("acl", StringComparison.Ordinal) || property.EndsWith("owner", StringComparison.Ordinal);

    // Which names need quotes depends on the server's version.
    private static string Unquote(string type) => type.Replace("\"", "", StringComparison.Ordinal);
}
