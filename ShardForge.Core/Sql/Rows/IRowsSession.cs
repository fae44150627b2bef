using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows;

/// <summary>What locks, leases, sequences and transactions need from their session.</summary>
internal interface IRowsSession : ICatalogSession
{
    RowServices Engine { get; }

    ITransactionBlock Transaction { get; }

    SessionAdvisoryLocks Locks { get; }

    SessionTableLocks TableLocks { get; }

    SessionWaits Waits { get; }

    SessionLease Lease { get; }

    SessionSequences Sequences { get; }

    UsageTally Tally { get; }

    /// <summary>Closes the connection of a PostgreSQL client. It is null for a session in this process.</summary>
    Action? Disconnect { get; }

    /// <summary>Releases the table locks of a transaction that has ended. <paramref name="idReleased"/> ends its 64-bit id.</summary>
    void NoteEnded(ClientTransaction transaction, Task idReleased);
}
