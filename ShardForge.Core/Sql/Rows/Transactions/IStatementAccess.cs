using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Transactions;

/// <summary>What a transaction has to know about a planned statement to lock tables and to choose a view of its own writes.</summary>
internal interface IStatementAccess
{
    CatalogImage Catalog { get; }

    TableLock[] TableLocks { get; }

    /// <summary>The ids of the relations whose rows the statement changes or locks.</summary>
    IReadOnlyList<long> Targets { get; }

    /// <summary>The home that the statement's tables share, all slots if they have several, or null if it has no table.</summary>
    SlotRange? Slots => null;

    bool Writes { get; }

    /// <summary>Whether the statement may read a table after it has written to it, and so must not see its own writes.</summary>
    bool ReadsWhileWriting { get; }

    /// <summary>Whether the statement must keep its snapshot while it and its triggers write, and changes no row twice.</summary>
    bool KeepsSnapshot { get; }

    FastPaths FastPaths { get; }
}
