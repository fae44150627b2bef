using System.Buffers;
using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>How one publication has sent a table while a transaction changed it. Other sessions may alter that before the commit.</summary>
/// <remarks><code>Old    | table | (SentAs | Actions | length of the name | name) … |     with the integers of a key</code></remarks>
/// <param name="Publication">The publication's name.</param>
/// <param name="SentAs">The id of the table under whose name the changes are sent.</param>
/// <param name="Actions">The kinds of changes that are sent.</param>
internal sealed record JournaledMembership(string Publication, long SentAs, PublishedActions Actions)
{
    /// <summary>Returns the content of the record for all publications that have a table.</summary>
    public static byte[] Write(CatalogImage catalog, Table table)
    {
        ArrayBufferWriter<byte> bytes = new();
        KeyEncoding.AppendInteger(bytes, table.Id);
        foreach (Publication publication in catalog.Defined.Publications)
        {
            if (publication.FindPublishedAs(catalog, table) is not { } sentAs)
                continue;
            byte[] name = Encoding.UTF8.GetBytes(publication.Name);
            foreach (long number in (ReadOnlySpan<long>)[sentAs.Id, (long)publication.Actions, name.Length])
                KeyEncoding.AppendInteger(bytes, number);
            bytes.Write<byte>(name);
        }

        return bytes.WrittenSpan.ToArray();
    }

    public static (long Table, List<JournaledMembership> Memberships) Read(JournalRecord record)
    {
        ReadOnlySpan<byte> bytes = record.Old;
        long table = KeyEncoding.ReadInteger(ref bytes);
        List<JournaledMembership> memberships = [];
        while (!bytes.IsEmpty)
        {
            long sentAs = KeyEncoding.ReadInteger(ref bytes), actions = KeyEncoding.ReadInteger(ref bytes);
            int length = (int)KeyEncoding.ReadInteger(ref bytes);
            memberships.Add(new(Encoding.UTF8.GetString(bytes[..length]), sentAs, (PublishedActions)actions));
            bytes = bytes[length..];
        }

        return (table, memberships);
    }
}
