create table record (
  id bigint primary key, f0 text, f1 text, f2 text, f3 text, f4 text, f5 text, f6 text, f7 text, f8 text, f9 text
) with (fillfactor = 90);
