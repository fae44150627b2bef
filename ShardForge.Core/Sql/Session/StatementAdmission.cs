using ShardForge.Common;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>Takes a client's statement through the node's <see cref="AdmissionGate"/>.</summary>
/// <remarks>
/// The gate decides once for a whole transaction, at its first statement that does any work. That one may wait or be refused, and later
/// ones never. A statement has its place until it has its first rows or ends, or until it waits for a lock or for its client.
/// </remarks>
internal static class StatementAdmission
{
    // So many items in the thread pool's queue show that the requests of connections wait there.
    private const int PoolBacklogMin = 64;

    /// <param name="session">The client's session.</param>
    /// <param name="statement">Null for the commit of an implicit transaction.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <exception cref="SqlException">40001: the statement was refused, and has done nothing.</exception>
    public static ValueTask EnterAsync(SqlSession session, Statement? statement, CancellationToken cancellationToken)
    {
        AdmissionTicket ticket = session.Waits.Ticket;
        ticket.StepAside();
        bool isUnderWay = session.Transaction.Store is not null || session.Locks.HoldsAny;

        // Drivers send BEGIN and the next statement together. If BEGIN were refused, that statement would commit by itself.
        bool isFree = statement is null or Commit ? !isUnderWay : SessionStatements.CanRun(statement);
        if (isFree || session.SkipsAdmission || session.Transaction.Status == TransactionStatus.Failed)
            return default;
        TransactionContext context = session.Engine.Client.Context;
        AdmissionWaiter? waiter = context.Gate.Enter(ticket, isUnderWay ? AdmissionKind.HoldsLocks : AdmissionKind.New, cancellationToken);
        if (waiter is not null)
            return WaitAsync(session, waiter, statement is Copy, cancellationToken);
        if (statement is Copy)
            session.Waits.StepAside();

        // Statements that never wait would pass one at a time, and their queue would be the pool's, where the gate cannot see it. So this
        // one goes behind the others with its place taken.
        return !isUnderWay && session.Client is not null && EventLoop.Current is null && ThreadPool.PendingWorkItemCount > PoolBacklogMin
            ? YieldAsync() : default;
    }

    private static async ValueTask YieldAsync() => await ThreadPoolYield.Wait();

    private static async ValueTask WaitAsync(SqlSession session, AdmissionWaiter waiter, bool isCopy, CancellationToken cancellationToken)
    {
        TransactionContext context = session.Engine.Client.Context;
        using Deadline deadline = Deadline.WithoutLimit(cancellationToken, context.Stopping);
        session.Activity.IsQueued = true;
        try
        {
            await context.Gate.WaitAsync(waiter, deadline).ConfigureAwait(false);
        }
        catch (OverloadedException error)
        {
            // After an error of class 53, Npgsql closes the connection and empties its pool. The new logins would add to the overload.
            throw new SqlException(SqlState.SerializationFailure, error.Message, innerException: error);
        }
        finally
        {
            session.Activity.IsQueued = false;
        }

        if (isCopy)
            session.Waits.StepAside();
    }
}
