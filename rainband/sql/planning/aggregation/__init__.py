"""Plans GROUP BY, OVER, ORDER BY and windows."""
