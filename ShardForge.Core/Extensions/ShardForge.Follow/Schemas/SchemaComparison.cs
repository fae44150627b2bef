namespace ShardForge.Follow.Schemas;

/// <summary>The hashes of an object's definition on both sides when they last agreed. The target may have lacked it.</summary>
internal readonly record struct AgreedObject(string Source, string? Target);

/// <summary>Decides whether the target's schema can take the source's rows, and whether it has followed the source's DDL.</summary>
internal static class SchemaComparison
{
    /// <summary>Lists the tables and columns that the target lacks or has in another way.</summary>
    public static IEnumerable<string> FindMisfits(DatabaseSchema source, DatabaseSchema target)
    {
        foreach (Relation table in source.Tables)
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
        DatabaseSchema source, DatabaseSchema target, Dictionary<string, AgreedObject> agreed)
    {
        foreach (string name in source.Objects.Keys.Union(agreed.Keys))
        {
            string? ours = source.Objects.GetValueOrDefault(name), theirs = target.Objects.GetValueOrDefault(name);
            bool isKnown = agreed.TryGetValue(name, out AgreedObject before);
            if (ours == before.Source || ours == theirs)
                continue;
            if (ours is null)
                yield return $"The source no longer has the {name}, but the target does.";
            else if (theirs is null && (!isKnown || before.Target is not null) && !IsOfMissingTable(name))
                yield return Lacks(name);
            else if (theirs is not null && theirs == before.Target)
                yield return $"The {name} was changed at the source, but not at the target.";
        }

        bool IsOfMissingTable(string name) =>
            name.StartsWith("column ", StringComparison.Ordinal) && !target.Objects.ContainsKey($"table {name[7..name.LastIndexOf('.')]}");
    }

    /// <summary>Notes what agrees now. An object that only the target has changed keeps its hash, since the source may follow.</summary>
    public static Dictionary<string, AgreedObject> Agree(
        DatabaseSchema source, DatabaseSchema target, Dictionary<string, AgreedObject> agreed) =>
        source.Objects.ToDictionary(static entry => entry.Key, entry =>
            agreed.TryGetValue(entry.Key, out AgreedObject before) && before.Source == entry.Value ? before
            : new AgreedObject(entry.Value, target.Objects.GetValueOrDefault(entry.Key)));

    /// <summary>Whether the rows that were carried for an earlier shape of a table are still the source's.</summary>
    /// <remarks>
    /// DDL changes rows without sending them, as <c>add column created timestamptz default now()</c> does. So the only change that
    /// needs no new copy is a new column that begins as null.
    /// </remarks>
    public static bool KeepsRows(Relation table, string shape, string file) => table.Shape == shape
        || (table.File == file && table.Shape.StartsWith(shape, StringComparison.Ordinal)
            && table.Columns.Skip(shape.AsSpan().Count('\n') - 1).All(static column => column.BeginsAsNull));

    public static string Lacks(string name) => $"The target lacks the {name}.";

    // Which names need quotes depends on the server's version.
    private static string Unquote(string type) => type.Replace("\"", "", StringComparison.Ordinal);
}
