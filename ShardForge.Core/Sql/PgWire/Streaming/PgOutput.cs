using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Session;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>Writes the messages of <c>pgoutput</c>, each as the XLogData of a CopyData message.</summary>
/// <remarks><code>
/// XLogData   'w' | position 8 | position 8 | time 8 | message
/// Begin      'B' | commit's position 8 | commit time 8 | xid 4
/// Commit     'C' | 0 | commit's position 8 | the position after it 8 | commit time 8
/// Type       'Y' | oid 4 | schema | name
/// Relation   'R' | oid 4 | schema | name | replica identity 1 | count 2 | (is key 1 | name | type 4 | modifier 4) …
/// Insert     'I' | oid 4 | 'N' tuple               Update   'U' | oid 4 | ['K' or 'O' tuple] | 'N' tuple
/// Delete     'D' | oid 4 | 'K' or 'O' tuple        Truncate 'T' | count 4 | options 1 | oid 4 …
/// Message    'M' | 1 | position 8 | prefix | length 4 | content
/// tuple      count 2 | ('n' null, 'u' unchanged large value, or 't' text or 'b' binary | length 4 | bytes) …
/// </code>
/// A commit's position is its timestamp, and its changes have lower ones. Whichever of those a consumer confirms, it gets the whole
/// transaction again.
/// </remarks>
internal sealed class PgOutput(MessageWriter writer, bool isBinary, TimeProvider time)
{
    private const uint FirstDescribedOid = 10_000;
    private const byte Transactional = 1;

    private readonly Dictionary<uint, PublishedRelation> _described = [];
    private Timestamp _commit;
    private long _now;

    /// <summary>The settings and the catalog with which values are formatted.</summary>
    public EvaluationContext Context { get; set; } = EvaluationContext.Default;

    /// <summary>Whether Begin has been written without its Commit.</summary>
    public bool IsInTransaction { get; private set; }

    public ChangePositions Positions { get; } = new();

    /// <summary>Starts a commit with at most <paramref name="count"/> changes. Nothing is written unless one is published.</summary>
    public void Open(Timestamp commit, long count) => Positions.Open(_commit = commit, count);

    /// <returns>Whether the commit had a published change.</returns>
    public bool Close()
    {
        if (!IsInTransaction)
            return false;
        Begin('C', _commit.Next);
        writer.WriteByte(0);
        writer.WriteInt64((long)_commit.Value);
        writer.WriteInt64((long)_commit.Next.Value);
        writer.WriteInt64(Timestamps.ToMicroseconds(_commit.Time));
        writer.End();
        IsInTransaction = false;
        return true;
    }

    public void WriteInsert(PublishedTable table, SqlValue[] row)
    {
        BeginChange('I', table.Relation);
        WriteTuple('N', table, table.Relation, row);
        writer.End();
    }

    /// <summary>Writes an update. <paramref name="old"/> is null if the new row identifies the old one.</summary>
    public void WriteUpdate(PublishedTable table, SqlValue[]? old, SqlValue[] row)
    {
        PublishedRelation relation = table.Relation.Identified;
        BeginChange('U', relation);
        if (old is not null)
            WriteTuple(relation.IsFull ? 'O' : 'K', table, relation, old);
        WriteTuple('N', table, relation, row);
        writer.End();
    }

    public void WriteDelete(PublishedTable table, SqlValue[] old)
    {
        PublishedRelation relation = table.Relation.Identified;
        BeginChange('D', relation);
        WriteTuple(relation.IsFull ? 'O' : 'K', table, relation, old);
        writer.End();
    }

    public void WriteTruncate(PublishedRelation[] relations, TruncateOptions options)
    {
        Array.ForEach(relations, Prepare);
        Begin('T', Positions.Take());
        writer.WriteInt32(relations.Length);
        writer.WriteByte((byte)options);
        foreach (PublishedRelation relation in relations)
            writer.WriteInt32((int)relation.Oid);
        writer.End();
    }

    /// <summary>Writes a logical message. <paramref name="returned"/> is the position that its function has returned.</summary>
    public void WriteMessage(ReadOnlySpan<byte> returned, string prefix, ReadOnlySpan<byte> content)
    {
        BeginTransaction();
        Begin('M', Positions.Take());
        writer.WriteByte(Transactional);
        writer.Write(returned);
        writer.WriteText(prefix, mustBeExact: true);
        writer.WriteInt32(content.Length);
        writer.Write(content);
        writer.End();
    }

    private void Begin(char kind, Timestamp position)
    {
        writer.Begin('d');
        writer.WriteByte((byte)'w');
        writer.WriteInt64((long)position.Value);
        writer.WriteInt64((long)position.Value);
        writer.WriteInt64(_now);
        writer.WriteByte((byte)kind);
    }

    private void BeginChange(char kind, PublishedRelation relation)
    {
        Prepare(relation);
        Begin(kind, Positions.Take());
        writer.WriteInt32((int)relation.Oid);
    }

    private void BeginTransaction()
    {
        if (IsInTransaction)
            return;
        (IsInTransaction, _now) = (true, Timestamps.ToMicroseconds(time.GetUtcNow()));
        Begin('B', Positions.Next);
        writer.WriteInt64((long)_commit.Value);
        writer.WriteInt64(Timestamps.ToMicroseconds(_commit.Time));

        // Transactions can share a timestamp, so the id is a hash of that. The ids below 3 are reserved.
        writer.WriteInt32(Math.Max((int)(unchecked(_commit.Value * 0x9E3779B97F4A7C15) >> 33), 3));
        writer.End();
    }

    private void Prepare(PublishedRelation relation)
    {
        BeginTransaction();
        if (_described.GetValueOrDefault(relation.Oid) != relation)
            Describe(_described[relation.Oid] = relation);
    }

    private void Describe(PublishedRelation relation)
    {
        foreach (SqlType type in relation.Columns.Select(static column => column.DeclaredType).Where(IsDescribed).Distinct())
        {
            Begin('Y', default);
            writer.WriteInt32((int)type.Oid);
            writer.WriteText(type.Base.IsUserDefined ? type.Base.Schema : "", mustBeExact: true);
            writer.WriteText(type.Base.Name, mustBeExact: true);
            writer.End();
        }

        Begin('R', default);
        writer.WriteInt32((int)relation.Oid);
        writer.WriteText(relation.Table.Schema, mustBeExact: true);
        writer.WriteText(relation.Table.Name, mustBeExact: true);
        writer.WriteByte((byte)relation.Identity);
        writer.WriteInt16(relation.Columns.Length);
        foreach ((int i, Column column) in relation.Columns.Index())
        {
            writer.WriteByte((byte)(relation.IsKey[i] ? 1 : 0));
            writer.WriteText(column.Name, mustBeExact: true);
            writer.WriteInt32((int)column.DeclaredType.Oid);
            writer.WriteInt32(column.DeclaredType.Parent is null ? column.Modifier : TypeModifier.None);
        }

        writer.End();

        static bool IsDescribed(SqlType type) => type.Oid >= FirstDescribedOid;
    }

    private void WriteTuple(char kind, PublishedTable table, PublishedRelation relation, SqlValue[] row)
    {
        ClientEncoding? encoding = writer.Settings!.View.ClientEncoding;
        writer.WriteByte((byte)kind);
        writer.WriteInt16(table.Ordinals.Length);
        for (int i = 0; i < table.Ordinals.Length; i++)
        {
            (SqlValue value, SqlType type) = (row[table.Ordinals[i]], relation.Columns[i].Type);
            char form = value.IsNull || (kind == 'K' && !relation.IsKey[i]) ? 'n' : UnreadValue.Is(value) ? 'u' : isBinary ? 'b' : 't';
            writer.WriteByte((byte)form);
            if (form is 'n' or 'u')
                continue;
            int part = writer.BeginPart();
            if (encoding is not null)
                ClientValues.Write(encoding, type, value, isBinary, writer, Context);
            else if (isBinary)
                type.Format.Write(value, writer);
            else
                type.Format.WriteText(value, writer, Context);
            writer.EndPart(part);
        }
    }
}
